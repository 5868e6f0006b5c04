/**
 * Lets the active controller mark slow brokers as degraded, and clear the mark when they recover.
 * If the controller's own node is slow, it gives up the Raft leadership. Heartbeats trigger the
 * checks.
 */
import type { RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { errorMessageOf } from '@relevo/base/errors';
import { brokerId } from '@relevo/base/ids';
import type { BrokerId } from '@relevo/base/ids';
import { overloadAdjustedTimeoutMs } from '@relevo/base/overload-timeout-scaler';
import type { OverloadTimeoutScalerDeps } from '@relevo/base/overload-timeout-scaler';
import type { InjectableIoPorts } from '@relevo/base/ports';
import type { ClusterLoad } from '@relevo/controller/brokers/cluster-load';
import type { DegradeBroker } from '@relevo/controller/commands';
import { degradedBrokers, describeDegradation } from '@relevo/controller/brokers/degradation';
import { isBrokerDegraded, isBrokerEligibleToLead } from '@relevo/controller/image';
import type { ClusterImage } from '@relevo/controller/image';
import type { MetadataDelta } from '@relevo/controller/replay';
import { BrokerDegradationDecider } from '@relevo/controller/brokers/broker-degradation-decider';
import type {
  BrokerLatencies,
  DegradationVerdict,
} from '@relevo/controller/brokers/broker-degradation-decider';
import { VOTER_TIMEOUT_MS } from '@relevo/quorum/membership-reconciler';
import type { RaftDriver } from '@relevo/quorum/raft-driver';
import type { LiveNodeSettings } from '../config/live-node-settings.ts';
import type { MetadataPublisher } from '../metadata/metadata-publisher.ts';
import { quorumView } from './quorum-view.ts';

const REVIEW_GAP_MS = 200;
/** The least time between attempts to transfer Raft leadership, because each blocks metadata writes. */
const TRANSFER_GAP_MS = 5_000;
/**
 * A controller that sees all brokers as slow resigns, since its own network link may be at fault.
 * It does so at most this often, or leadership would rotate constantly when the whole network is
 * slow.
 */
const SUSPICION_GAP_MS = 600_000;

interface SlowBrokerDetectorDeps
  extends
    RoundTripTimeDeps,
    OverloadTimeoutScalerDeps,
    Pick<InjectableIoPorts, 'clock' | 'logger'> {
  readonly publisher: MetadataPublisher;
  readonly settings: LiveNodeSettings;
  readonly load: ClusterLoad;
  readonly execute: (command: DegradeBroker) => Promise<unknown>;
  readonly quorum: () => RaftDriver;
}

export class SlowBrokerDetector {
  readonly #deps: SlowBrokerDetectorDeps;
  readonly #nodeId: BrokerId;
  readonly #slow: BrokerDegradationDecider;
  #isDeciding = false;
  #reviewedMs = -Infinity;
  #transferredMs = -Infinity;

  constructor(deps: SlowBrokerDetectorDeps, nodeId: BrokerId) {
    this.#deps = deps;
    this.#nodeId = nodeId;
    this.#slow = new BrokerDegradationDecider({
      nodeId,
      load: deps.load,
      roundTripMs: deps.roundTripMs ?? 0,
    });
  }

  takeOver(image: ClusterImage): void {
    this.#slow.onBecomeActive(image, this.#deps.clock.monotonicMs());
    // Log the degraded (slow) brokers, since the previous controller may not have logged them.
    for (const broker of degradedBrokers(image)) {
      const facts = { broker: broker.id, reason: describeDegradation(broker) };
      this.#deps.logger.info('a broker is still degraded', facts);
    }
  }

  observe(delta: MetadataDelta): void {
    this.#slow.observe(
      delta,
      this.#deps.clock.monotonicMs(),
      overloadAdjustedTimeoutMs(this.#deps, 1) > 1,
    );
  }

  /** Records this node's latency to the active controller, as a baseline in case this node becomes the controller. */
  noteOwnRoundTrip(roundTripMs: number): void {
    const { publisher, clock } = this.#deps;
    const active = publisher.controller();
    if (active !== undefined) this.#slow.noteRoundTrip(active.id, roundTripMs, clock.monotonicMs());
  }

  /** Records the latencies in a broker's heartbeat, and checks from time to time whether any broker is slow. */
  onHeartbeat(id: BrokerId, latencies: BrokerLatencies): void {
    const { publisher, clock, settings } = this.#deps;
    const image = publisher.image();
    const nowMs = clock.monotonicMs();
    // Wait until all brokers are upgraded. Older ones report no network latency, and so would look
    // fast.
    this.#slow.onLatencies(id, latencies, nowMs);
    if (this.#isDeciding || nowMs - this.#reviewedMs < REVIEW_GAP_MS) return;
    this.#reviewedMs = nowMs;
    const isEnabled = settings.current['broker.auto.degrade.enable'];
    const verdict = isEnabled ? this.#slow.nextVerdict(image, nowMs) : endOfAutomatic(image);
    const sinceMs = nowMs - this.#transferredMs;
    if (verdict !== undefined) {
      this.#execute(verdict);
    } else if (isBrokerDegraded(image, this.#nodeId) && sinceMs >= TRANSFER_GAP_MS) {
      this.#transferQuorumLeadership(image, 'this broker is degraded');
    } else if (isEnabled && sinceMs >= SUSPICION_GAP_MS && this.#slow.suspectsOwnLink(image)) {
      this.#transferQuorumLeadership(image, 'the round trips to all brokers have become slow');
    }
  }

  #execute(verdict: DegradationVerdict): void {
    const { execute, logger } = this.#deps;
    this.#isDeciding = true;
    execute({ kind: 'degradeBroker', ...verdict, isAutomatic: true })
      .finally(() => (this.#isDeciding = false))
      .catch((error: unknown) =>
        logger.info('could not begin or end a degradation', { error: errorMessageOf(error) }),
      );
  }

  #transferQuorumLeadership(image: ClusterImage, why: string): void {
    const { clock, logger } = this.#deps;
    const quorum = this.#deps.quorum();
    this.#transferredMs = clock.monotonicMs();
    const to = quorumView(quorum)
      .voters.filter(({ silentForMs }) => silentForMs >= 0 && silentForMs < VOTER_TIMEOUT_MS)
      .sort((a, b) => b.matchIndex - a.matchIndex)
      .map(({ id }) => brokerId(id))
      .filter((id) => id !== this.#nodeId && !isBrokerDegraded(image, id))
      .find((id) => isBrokerEligibleToLead(image, id) || !image.brokers.has(id));
    if (to === undefined) return;
    logger.info('handing over leadership of the quorum', { why, to });
    quorum.transferLeadership(to).catch((error: unknown) => {
      logger.info('could not hand over leadership of the controllers', {
        error: errorMessageOf(error),
      });
    });
  }
}

function endOfAutomatic(image: ClusterImage): DegradationVerdict | undefined {
  const broker = degradedBrokers(image).find((one) => one.degradation?.cause !== 'operator');
  return broker && { brokerId: broker.id, degradation: undefined };
}
