/** Validates the entries and snapshots in incoming Raft messages, so that no unreadable data is stored. */
import type { LogIndex } from '@relevo/base/ids';
import type { RaftCoreMessage } from '@relevo/raft/messages';

export interface RaftPayloadValidators {
  /** Checks the payload of a Raft entry from another node. Returns an error message, or undefined if it is valid. */
  readonly validateData?: (data: Uint8Array) => string | undefined;
  /** Returns what is wrong with a snapshot's data, or undefined if `restoreSnapshot` can load it. */
  readonly validateSnapshot?: (bytes: Uint8Array, index: LogIndex) => string | undefined;
}

export function validateRaftPayloads(
  { body }: RaftCoreMessage,
  checks: RaftPayloadValidators,
): string | undefined {
  const { validateData, validateSnapshot } = checks;
  if (body.kind === 'snapshot') return validateSnapshot?.(body.snapshot.data, body.snapshot.index);
  if (body.kind !== 'append' || validateData === undefined) return undefined;
  for (const { index, kind, data } of body.entries) {
    const problem = kind === 'data' ? validateData(data) : undefined;
    if (problem !== undefined) return `entry ${index}: ${problem}`;
  }
  return undefined;
}
