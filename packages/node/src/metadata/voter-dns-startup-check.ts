/**
 * Checks at the start whether the host names of a majority of the voters can be resolved, and
 * retries until they can. Containers and pods get their names when they start, in any order, so an
 * unknown name alone is not an error. But if a majority stays unknown, this node can never work,
 * and exits.
 */
import { mayBeStartingPod } from '@relevo/base/unreachable-log-level';
import type { Clock, Logger, TimerHandle, Timers, Transport } from '@relevo/base/ports';
import type { NodeConfig, Voter } from '../config/node-config.ts';
import { StartError } from '../start-error.ts';

const ASK_AGAIN_MS = 1000;
const ANSWER_TIMEOUT_MS = 2000;

export interface VoterDnsStartupCheckDeps {
  readonly transport: Pick<Transport, 'probe'>;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly logger: Logger;
}

export interface VoterDnsStartupCheckOptions {
  readonly voters: () => readonly Voter[];
  /**
   * If the host names of a majority of the voters cannot be resolved for this long, `onUnknown` is
   * called.
   */
  readonly timeoutMs: number;
  /** Called once if the voters' host names stay unresolved, with the reason and what to do. */
  readonly onUnknown: (reason: string) => void;
}

export const createVoterDnsStartupCheck = (
  config: NodeConfig,
  deps: VoterDnsStartupCheckDeps & { readonly onFatal: (reason: StartError) => void },
  voters: VoterDnsStartupCheckOptions['voters'],
): VoterDnsStartupCheck =>
  new VoterDnsStartupCheck(deps, {
    voters,
    timeoutMs: config['controller.quorum.resolve.timeout.ms'],
    onUnknown: (reason) => deps.onFatal(new StartError('failed', reason)),
  });

export class VoterDnsStartupCheck {
  readonly #deps: VoterDnsStartupCheckDeps;
  readonly #options: VoterDnsStartupCheckOptions;
  #timer: TimerHandle | undefined;
  #endMs = 0;
  #closed = false;

  constructor(deps: VoterDnsStartupCheckDeps, options: VoterDnsStartupCheckOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  start(): void {
    this.#endMs = this.#deps.clock.monotonicMs() + this.#options.timeoutMs;
    void this.#ask();
  }

  close(): void {
    this.#closed = true;
    this.#timer?.cancel();
  }

  async #ask(): Promise<void> {
    const { timeoutMs, onUnknown } = this.#options;
    const voters = this.#options.voters();
    const { transport, clock, timers } = this.#deps;
    const results = await Promise.all(
      voters.map(({ address }) => transport.probe(address, ANSWER_TIMEOUT_MS)),
    );
    if (this.#closed) return;
    const unknown = voters.filter((_, index) => results[index] === 'unknown');
    const known = voters.length - unknown.length;
    if (unknown.length === 0 || known * 2 > voters.length) {
      this.#warnAbout(unknown);
      return;
    }
    if (clock.monotonicMs() < this.#endMs) {
      this.#timer = timers.after(ASK_AGAIN_MS, () => void this.#ask());
      return;
    }
    const names = unknown.map(({ id, address }) => `${id}@${address}`).join(', ');
    onUnknown(
      `cannot find a majority of the quorum: the host names of ${names} could not be resolved here ` +
        `for ${timeoutMs} ms; set controller.quorum.voters to names or addresses that every node can ` +
        'resolve, and check that those nodes are running',
    );
  }

  #warnAbout(unknown: readonly Voter[]): void {
    for (const { id, address } of unknown) {
      const level = mayBeStartingPod(address, 0) ? 'info' : 'warn';
      this.#deps.logger[level]('the host name of a controller cannot be resolved here', {
        controller: id,
        address,
        hint: 'if this does not change, correct controller.quorum.voters',
      });
    }
  }
}
