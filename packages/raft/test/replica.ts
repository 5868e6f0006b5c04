import { brokerId, uuid, type BrokerId } from '@relevo/base/ids';
import type { RaftMember } from '#compiled/configuration';
import type { RaftNode } from '#compiled/raft-node';
import type { RaftReady } from '#compiled/ready';
import { UNKNOWN_DIRECTORY_ID, type ReplicaKey } from '#compiled/replica-key';
import { StoredState } from './stored-state.ts';

/** One applied text of the test state machine. */
export interface Applied {
  readonly index: number;
  readonly term: number;
  readonly text: string;
}

export class Replica {
  readonly id: BrokerId;
  /** Incremented when the disk is wiped. */
  generation = 1;
  stored = new StoredState();
  node: RaftNode | undefined;
  /** Readies that are not durable yet, and when they will be. */
  writes: { readonly ready: RaftReady; readonly dueMs: number }[] = [];
  applied: Applied[] = [];
  appliedIndex = 0;
  diskHolds = false;

  constructor(id: number) {
    this.id = brokerId(id);
  }

  get key(): ReplicaKey {
    return { id: this.id, directoryId: directoryOf(this.id, this.generation) };
  }
}

export const directoryOf = (id: number, generation = 1): RaftMember['directoryId'] =>
  uuid(`node${id}-disk${generation}-`.padEnd(22, 'x').slice(0, 22));

export const memberOf = (id: number, pinned = true): RaftMember => ({
  id: brokerId(id),
  directoryId: pinned ? directoryOf(id) : UNKNOWN_DIRECTORY_ID,
  address: `node${id}:1`,
});
