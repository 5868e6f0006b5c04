/**
 * Follows the coordinators of a Relevo source. It reads their internal topics from moment to moment,
 * and folds them into the entries of `@relevo/coordination/carried/entries`.
 */
import { bytesEqual } from '@relevo/base/bytes';
import { nextTurn } from '@relevo/base/sleep';
import type { Entry } from '@relevo/coordination/carried/entries';
import { StateFold } from '@relevo/coordination/carried/state-fold';
import type { SourceAnswer } from '@relevo/rpc/gen/cluster/mirror-source';
import type { GroupOffsets } from '../group-offsets.ts';
import type { Link } from '../link.ts';
import { gapsOf } from './gaps.ts';
import { settingsEntries } from './inexact-state.ts';
import { maskedSource } from './masked-source.ts';
import { ITEMS_PER_TURN, StateLogs } from './state-logs.ts';
import type { StateLogsDeps } from './state-logs.ts';

export { readInexactState } from './inexact-state.ts';

export type CarriedState = ReadonlyMap<string, Uint8Array>;
/** Null removes a key. */
export type StateChanges = ReadonlyMap<string, Uint8Array | null>;

export interface StateStep {
  /** The changes since the last step that was returned, also if that was not exact. */
  readonly changes: StateChanges;
  /** The producers whose commit was decided. */
  readonly committed: readonly number[];
  /** False if compaction may have removed a record for a successor beyond the moment. */
  readonly isExact: boolean;
  /** Whether an undecided transaction has offsets in the moment's topics. */
  readonly hasPendingOffsets: boolean;
}

export interface SourceStateDeps extends StateLogsDeps {
  readonly groupOffsets: Pick<GroupOffsets, 'deletionsOf'>;
}

export class SourceState {
  readonly #state = new Map<string, Uint8Array>();
  readonly state: CarriedState = this.#state;
  readonly #link: Link;
  readonly #deps: SourceStateDeps;
  #logs: StateLogs | undefined;
  #maskId = '';
  /** The fold that `state` comes from. */
  #fold: StateFold | undefined;

  constructor(link: Link, deps: SourceStateDeps) {
    this.#link = link;
    this.#deps = deps;
  }

  /** Reads on to the moment. Calls must not overlap. After a rejection, `state` is unchanged. */
  async advance(moment: SourceAnswer): Promise<StateStep> {
    const [link, deps] = [this.#link, this.#deps];
    if (this.#logs?.leadsTo(moment) !== true || this.#maskId !== moment.maskId)
      this.#logs = new StateLogs(
        maskedSource(link.source, moment),
        new StateFold(link.selectsGroup),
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
      if (++count % ITEMS_PER_TURN === 0) await nextTurn(deps.timers);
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

function factsOf(link: Link, moment: SourceAnswer): Map<string, Entry> {
  const facts = settingsEntries(link, moment);
  for (const [at, text] of gapsOf(moment).entries()) facts.set(`gap ${at}`, { type: 'gap', text });
  return facts;
}
