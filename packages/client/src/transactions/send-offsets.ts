/** Adds the offsets of a group to an open transaction (KIP-447). */
import { GROUPS_TOPIC } from '@relevo/domain/groups-topic';
import { GroupsService } from '@relevo/rpc/gen/client/groups';
import type {
  CommitInTransactionRequest,
  CommitOffsetsResponse,
} from '@relevo/rpc/gen/client/groups';
import { RelevoError, brokerError, toRelevoError } from '@relevo/client-connection/errors';
import type { CoordinatorLinkDeps } from '../group/coordinator-link.ts';
import type { TransactionOffsetSnapshot } from '../group/transaction-offset-snapshot.ts';
import { isMemberFencedError, isTopicDeletedError } from '../group/offsets.ts';
import { callCoordinator } from './coordinator-call.ts';

/** The consumer offsets that a transaction commits. */
export interface TransactionOffsets
  extends
    Pick<TransactionOffsetSnapshot, 'group' | 'isEmpty' | 'requests'>,
    Partial<Pick<TransactionOffsetSnapshot, 'earlierEnded' | 'check' | 'committed' | 'failed'>> {
  /** Whether the committed offsets never expire. Default: false. */
  readonly isPermanent?: boolean;
}

interface SendOptions {
  readonly producer: Omit<CommitInTransactionRequest, 'commit' | 'isPermanent'>;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

/** Rejects with FENCED_MEMBER_EPOCH if the member does not have all the partitions any more. */
export async function sendOffsets(
  deps: CoordinatorLinkDeps,
  offsets: TransactionOffsets,
  { producer, ...within }: SendOptions,
): Promise<void> {
  const what = `committing offsets of group "${offsets.group}"`;
  const check = ({ errors: [refused] }: CommitOffsetsResponse): void => {
    if (refused === undefined) return;
    throw asFenced(
      brokerError(`${what}: ${refused.topic}-${refused.partition}`, refused.error, refused.message),
    );
  };
  const call = {
    ...within,
    what,
    check,
    topic: GROUPS_TOPIC,
    key: offsets.group,
    method: GroupsService.commitInTransaction,
  };
  try {
    await Promise.all(
      offsets.requests().map((commit) =>
        callCoordinator(deps, {
          ...call,
          request: { ...producer, commit, isPermanent: offsets.isPermanent },
        }),
      ),
    );
  } catch (error) {
    throw asFenced(toRelevoError(what, error));
  }
}

/** Maps all errors that mean a lost partition to FENCED_MEMBER_EPOCH, as the application handles them alike. */
function asFenced(cause: RelevoError): RelevoError {
  const isLost =
    isMemberFencedError(cause) || isTopicDeletedError(cause) || cause.code === 'STALE_MEMBER_EPOCH';
  return isLost ? new RelevoError('FENCED_MEMBER_EPOCH', cause.message, { cause }) : cause;
}
