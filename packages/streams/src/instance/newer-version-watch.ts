/**
 * Notices that a newer topology has taken over. The coordinator then gives this instance no
 * partitions, which looks the same as being a spare, so an instance without any asks who else is there.
 */
import type { HealthProblem } from '@relevo/client';
import { topologyEpochOf } from '@relevo/domain/stream-topology';
import { runPeriodically } from './maintenance.ts';
import type { StreamsMaintenanceDeps } from './maintenance.ts';

const INTERVAL_MS = 1_000;

export class NewerTopologyWatch {
  problems: readonly HealthProblem[] = [];
  readonly #deps: StreamsMaintenanceDeps;
  /** The member epoch at the last answer. The group has the same members until it changes. */
  #checkedEpoch = 0;

  constructor(deps: StreamsMaintenanceDeps) {
    this.#deps = deps;
    void runPeriodically(deps, INTERVAL_MS, 'could not look for a newer topology', () =>
      this.#check(),
    );
  }

  async #check(): Promise<void> {
    const { plan, admin, member, signal } = this.#deps;
    const { epoch } = member;
    if (member.assignment().length > 0) return this.#updateSupersededState(0);
    if (epoch === 0 || epoch === this.#checkedEpoch) return;
    const { members } = await admin.describeGroup(plan.graph.settings.id, { signal });
    this.#checkedEpoch = epoch;
    this.#updateSupersededState(
      Math.max(0, ...members.map(({ memberId }) => topologyEpochOf(memberId))),
    );
  }

  #updateSupersededState(newest: number): void {
    const { id, logger } = this.#deps.member;
    const own = topologyEpochOf(id);
    const wasSuperseded = this.problems.length > 0;
    const message = `instances with the topology epoch ${newest} have taken over from this one, which has ${own}`;
    this.problems = newest > own ? [{ cause: 'superseded', message }] : [];
    if (newest > own && !wasSuperseded) {
      const advice = 'stop this instance, or stop the newer ones to roll back';
      logger.warn('this instance is superseded, and processes nothing', { why: message, advice });
    } else if (newest <= own && wasSuperseded) logger.info('this instance is no longer superseded');
  }
}
