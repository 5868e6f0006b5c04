/** The data directory of this node, and the logs in it. */
import { ApiError } from '@relevo/base/errors';
import { RECEIPTS_PER_REQUEST_MAX } from '@relevo/base/limits';
import type { Disk } from '@relevo/base/ports';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import { INVALID_TOKEN, parseToken } from '@relevo/record/receipt-token';
import type { ReceiptClaim } from '@relevo/record/receipt-token';
import type { TopicLogs } from '../partitions/log-sizes.ts';
import type { PartitionManager } from '../partitions/partition-manager.ts';
import type { Finding } from '../partitions/integrity/receipt-reader.ts';
import { checkCount } from './request-limits.ts';

export interface LogsOfNode {
  readonly nodeId: number;
  /** The data directory. */
  readonly directory: string;
  readonly freeBytes: () => number;
  /** The sizes of the logs of these topics; empty: of all. */
  readonly sizes: (topics: ReadonlySet<string>) => readonly TopicLogs[];
  /** What the logs have for the first tokens. Rejects with INVALID_REQUEST or THROTTLED. */
  readonly verifyReceipts: (tokens: readonly string[]) => Promise<readonly Finding[]>;
}

export const logsOfNode = (
  nodeId: number,
  deps: {
    readonly disk: Disk;
    readonly directory: LogDirectory;
    /** Undefined: the node is not a broker. */
    readonly partitions: Pick<PartitionManager, 'logSizes' | 'receipts'> | undefined;
  },
): LogsOfNode => ({
  nodeId,
  directory: deps.directory.root,
  freeBytes: () => deps.disk.freeBytes(deps.directory.root),
  sizes: (topics) => deps.partitions?.logSizes(topics) ?? [],
  verifyReceipts: async (tokens) => {
    checkCount('tokens', tokens.length, RECEIPTS_PER_REQUEST_MAX);
    if (deps.partitions === undefined) {
      throw new ApiError('INVALID_REQUEST', `node ${nodeId} is not a broker: ask the replicas`);
    }
    return deps.partitions.receipts.check(tokens.map(claimOf));
  },
});

function claimOf(token: string, index: number): ReceiptClaim {
  const claim = parseToken(token);
  if (claim !== undefined) return claim;
  throw new ApiError('INVALID_REQUEST', `tokens[${index}]: ${INVALID_TOKEN}`);
}
