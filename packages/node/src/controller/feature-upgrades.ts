/**
 * Finalizes feature levels, on the active controller. While this version supports a higher level than the cluster uses, it
 * asks all nodes every two seconds what they support. Once all of them support a higher level, it is proposed.
 */
import { type RoundTripTimeDeps } from '@relevo/base/connect-latency';
import { errorMessageOf } from '@relevo/base/errors';
import type { BrokerId } from '@relevo/base/ids';
import type { Logger, TimerHandle, Timers, Transport } from '@relevo/base/ports';
import { brokersToUpgrade } from '@relevo/controller/cluster/feature-commands';
import {
  METADATA_VERSION,
  OLDEST_RUNNING_LEVEL,
  commonFeatureLevels,
  finalizedFeatureLevel,
} from '@relevo/controller/cluster/features';
import type { SupportedFeatures } from '@relevo/controller/cluster/features';
import type { ClusterImage } from '@relevo/controller/image';
import type { FeatureDescription } from '../metadata/cluster-description.ts';
import { askSupportedFeatures } from '../metadata/supported-features.ts';
import { refuseOlderNodes } from '../metadata/older-nodes.ts';
import type { MetadataProposals } from './metadata-proposals.ts';

const ASK_EVERY_MS = 2000;

export interface FeatureUpgradesDeps extends RoundTripTimeDeps {
  readonly timers: Timers;
  readonly logger: Logger;
  readonly transport: Transport;
  readonly proposals: MetadataProposals;
  /** Returns the cluster metadata, with committed changes only. */
  readonly image: () => ClusterImage;
  /** host:port of the other controllers. */
  readonly otherControllers: () => ReadonlyMap<BrokerId, string>;
}

export interface FeatureUpgradesOptions {
  readonly nodeId: BrokerId;
  /** The feature levels that this node supports. */
  readonly supported: SupportedFeatures;
}

export class FeatureUpgrades {
  readonly #deps: FeatureUpgradesDeps;
  readonly #options: FeatureUpgradesOptions;
  #timer: TimerHandle | undefined;
  /**
   * Rises when this controller steps down, so that late answers from an earlier term are ignored.
   */
  #generation = 0;
  /** Why the last attempt to raise the cluster's feature levels failed, such as a node that did not answer. */
  #waitingFor = '';

  constructor(deps: FeatureUpgradesDeps, options: FeatureUpgradesOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /**
   * Call it before the activation, which raises old metadata to the oldest level that runs. Rejects
   * with a StartError if that would stop a running node.
   */
  async checkFirstRaise(): Promise<void> {
    const image = this.#deps.image();
    const level = finalizedFeatureLevel(image.features, METADATA_VERSION);
    if (image.clusterId === undefined || level >= OLDEST_RUNNING_LEVEL) return;
    await refuseOlderNodes(this.#deps, [...this.#nodes(image).values()]);
  }

  /**
   * Starts looking for feature levels to finalize. Call it when this node has become the active
   * controller.
   */
  takeOver(): void {
    this.#schedule();
  }

  stop(): void {
    this.#generation++;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#waitingFor = '';
  }

  describe(): FeatureDescription[] {
    const { features } = this.#deps.image();
    return [...this.#options.supported].map(([name, { max }]) => {
      const level = finalizedFeatureLevel(features, name);
      return { name, level, supported: max, waitingFor: level < max ? this.#waitingFor : '' };
    });
  }

  #schedule(): void {
    if (this.describe().every(({ level, supported }) => level >= supported)) return;
    this.#timer = this.#deps.timers.after(ASK_EVERY_MS, () => void this.#upgrade());
  }

  async #upgrade(): Promise<void> {
    const { proposals, logger } = this.#deps;
    const generation = this.#generation;
    const image = this.#deps.image();
    const asked = await Promise.all(
      [...this.#nodes(image)].map(([id, address]) => this.#ask(id, address)),
    );
    if (generation !== this.#generation) return;
    const silent = asked.flatMap(({ problem }) => problem ?? []);
    this.#waitingFor = silent.join('; ');
    const levels = commonFeatureLevels([
      this.#options.supported,
      ...asked.map(({ supported }) => supported),
    ]);
    const brokers = [...image.brokers.values()].map(({ id, epoch }) => ({
      brokerId: id,
      brokerEpoch: epoch,
    }));
    try {
      const { changed } = await proposals.execute({ kind: 'finalizeFeatures', levels, brokers });
      if (changed) logger.info('finalized feature levels', Object.fromEntries(levels));
    } catch (error) {
      // This node is no longer the active controller. Its successor will raise the feature levels.
      logger.debug('finalizing feature levels was interrupted', { error: errorMessageOf(error) });
    }
    if (generation === this.#generation) this.#schedule();
  }

  /**
   * Returns the addresses of the other nodes that must support a feature level before it is
   * finalized.
   */
  #nodes(image: ClusterImage): ReadonlyMap<BrokerId, string> {
    const nodes = new Map(this.#deps.otherControllers());
    for (const id of brokersToUpgrade(image)) {
      const broker = image.brokers.get(id);
      if (broker !== undefined) nodes.set(id, broker.peerAddress);
    }
    nodes.delete(this.#options.nodeId);
    return nodes;
  }

  async #ask(
    id: BrokerId,
    address: string,
  ): Promise<{ readonly supported: SupportedFeatures; readonly problem?: string }> {
    const supported = await askSupportedFeatures(this.#deps, address);
    if (supported === undefined)
      return { supported: new Map(), problem: `node ${id} at ${address} does not answer` };
    const isBehind = [...this.#options.supported].some(
      ([name, { max }]) => (supported.get(name)?.max ?? 0) < max,
    );
    return isBehind ? { supported, problem: `node ${id} does not support it` } : { supported };
  }
}
