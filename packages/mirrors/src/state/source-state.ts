/**
 * Keeps a copy of a Relevo source's group, queue and MQTT session state, by replaying its internal
 * topics. The format is that of `@relevo/coordination/carried/entries`.
 */
import { bytesEqual } from '@relevo/base/bytes';
import { nextTurn } from '@relevo/base/sleep';
import type { MirroredStateEntry } from '@relevo/coordination/carried/entries';
import { MirroredStateBuilder } from '@relevo/coordination/carried/mirrored-state-builder';
import type { SourceAnswer } from '@relevo/rpc/gen/cluster/mirror-source';
import type { GroupOffsetSync } from '../group-offset-sync.ts';
import type { MirrorLink } from '../mirror-link.ts';
import { unmirroredStateWarnings } from './gaps.ts';
import { shareGroupSettingsEntries } from './inexact-state.ts';
import { sourceInternalTopicReader } from './masked-source.ts';
import { ITEMS_PER_EVENT_LOOP_TURN, InternalTopicReplayer } from './internal-topic-replayer.ts';
import type { InternalTopicReplayerDeps } from './internal-topic-replayer.ts';

export { readSourceGroupOffsetsViaKafkaApi } from './inexact-state.ts';

export type MirroredState = ReadonlyMap<string, Uint8Array>;
/** Changed entries of the mirrored group and session state, by key. A null value means that it was deleted. */
export type MirroredStateChanges = ReadonlyMap<string, Uint8Array | null>;

export interface MirroredStateUpdate {
  /** The entries that have changed since the previous call of `SourceCoordinatorState.advance`. */
  readonly changes: MirroredStateChanges;
  /** The ids of the producers whose transactions the source's coordinator has decided to commit. */
  readonly committed: readonly number[];
  /** False if the state may be incomplete, because the source has compacted away records needed to rebuild it. */
  readonly isExact: boolean;
  /** Whether an open transaction has pending offset commits for the requested topics. */
  readonly hasPendingOffsets: boolean;
}

export interface SourceCoordinatorStateDeps extends InternalTopicReplayerDeps {
  readonly groupOffsets: Pick<GroupOffsetSync, 'deletionsOf'>;
}

export class SourceCoordinatorState {
  readonly #state = new Map<string, Uint8Array>();
  readonly state: MirroredState = this.#state;
  readonly #link: MirrorLink;
  readonly #deps: SourceCoordinatorStateDeps;
  #logs: InternalTopicReplayer | undefined;
  #maskId = '';
  /** Builds the state from the records of the source's internal topics. Replaced when the replay starts over. */
  #fold: MirroredStateBuilder | undefined;

  constructor(link: MirrorLink, deps: SourceCoordinatorStateDeps) {
    this.#link = link;
    this.#deps = deps;
  }

  /**
   * Updates `state` by replaying the source's internal topics up to the offsets in `moment`. On
   * failure, `state` is unchanged. Calls must not overlap.
   */
  async advance(moment: SourceAnswer): Promise<MirroredStateUpdate> {
    const [link, deps] = [this.#link, this.#deps];
    if (this.#logs?.canReadTo(moment) !== true || this.#maskId !== moment.maskId)
      this.#logs = new InternalTopicReplayer(
        sourceInternalTopicReader(link.source, moment),
        new MirroredStateBuilder(link.selectsGroup),
        deps,
      );
    this.#maskId = moment.maskId;
    const { fold } = this.#logs;
    const isExact = await this.#logs.readTo(moment);
    if (isExact) fold.finishCommits();
    deps.groupOffsets.deletionsOf(link).loggedIdleMs = fold.idleMs;

    const changes = new Map<string, Uint8Array | null>();
    if (fold !== this.#fold) for (const key of this.#state.keys()) changes.set(key, null);
    this.#fold = fold;
    let count = 0;
    for (const [key, value] of fold.changes(moment.topics, factsOf(link, moment))) {
      const known = this.#state.get(key) ?? null;
      if (known && value ? bytesEqual(known, value) : known === value) changes.delete(key);
      else changes.set(key, value);
      if (++count % ITEMS_PER_EVENT_LOOP_TURN === 0) await nextTurn(deps.timers);
    }
    for (const [key, value] of changes) {
      if (value === null) this.#state.delete(key);
      else this.#state.set(key, value);
    }
    return {
      changes,
      committed: fold.committing,
      isExact,
      hasPendingOffsets: fold.hasPendingOffsets,
    };
  }
}

function factsOf(link: MirrorLink, moment: SourceAnswer): Map<string, MirroredStateEntry> {
  const facts = shareGroupSettingsEntries(link, moment);
  for (const [at, text] of unmirroredStateWarnings(moment).entries())
    facts.set(`gap ${at}`, { type: 'gap', text });
  return facts;
}
