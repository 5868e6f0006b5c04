/** The data directory of this node, and the logs in it. */
import { ApiError } from '@relevo/base/errors';
import { WRITE_RECEIPTS_PER_REQUEST_MAX } from '@relevo/base/limits';
import type { Disk } from '@relevo/base/ports';
import type { LogDirectory } from '@relevo/log/directory/log-directory';
import {
  INVALID_WRITE_RECEIPT_MESSAGE,
  parseWriteReceiptToken,
} from '@relevo/record/receipt-token';
import type { WriteReceiptTokenContent } from '@relevo/record/receipt-token';
import type { TopicLogSizes } from '@relevo/replicas/log-sizes';
import type { PartitionManager } from '@relevo/replicas/partition-manager';
import type { ReceiptVerificationResult } from '@relevo/replicas/integrity/local-replica-receipt-checker';
import type { AccessControl } from './access.ts';
import type { Caller } from './caller.ts';
import { checkRequestEntryCount, distinctRequestEntries } from './request-limits.ts';

export interface LogDirUsage {
  readonly nodeId: number;
  readonly directory: string;
  /** The size of the disk: its used bytes and `freeBytes`. */
  readonly capacityBytes: number;
  readonly freeBytes: number;
  readonly topics: readonly TopicLogSizes[];
}

export interface LogDirUsageServiceDeps {
  readonly access: AccessControl;
  readonly disk: Disk;
  readonly directory: LogDirectory;
  /** The replicas on this node, or undefined if the node is not a broker. */
  readonly partitions: Pick<PartitionManager, 'logSizes' | 'receipts'> | undefined;
}

export class LogDirUsageService {
  readonly #nodeId: number;
  readonly #deps: LogDirUsageServiceDeps;

  constructor(nodeId: number, deps: LogDirUsageServiceDeps) {
    this.#nodeId = nodeId;
    this.#deps = deps;
  }

  /**
   * Describes the data directory, with the log sizes of `topics`, or of all topics if the list is
   * empty.
   */
  describe(
    caller: Caller,
    topics: readonly string[],
    operation: 'describeCluster' | 'alterCluster' = 'describeCluster',
  ): LogDirUsage {
    const { access, disk, directory, partitions } = this.#deps;
    access.check(caller, operation, 'cluster');
    return {
      nodeId: this.#nodeId,
      directory: directory.root,
      capacityBytes: disk.capacityBytes(directory.root),
      freeBytes: disk.freeBytes(directory.root),
      topics: partitions?.logSizes(new Set(distinctRequestEntries('topics', topics))) ?? [],
    };
  }

  /**
   * Checks whether this broker still stores the acknowledged records that `tokens` identify. If
   * time runs out, only the first tokens get results. Rejects with INVALID_REQUEST or THROTTLED.
   */
  async verifyReceipts(
    caller: Caller,
    tokens: readonly string[],
  ): Promise<{ readonly nodeId: number; readonly findings: readonly ReceiptVerificationResult[] }> {
    const { access, partitions } = this.#deps;
    const nodeId = this.#nodeId;
    checkRequestEntryCount('tokens', tokens.length, WRITE_RECEIPTS_PER_REQUEST_MAX);
    if (partitions === undefined) {
      throw new ApiError('INVALID_REQUEST', `node ${nodeId} is not a broker: ask the replicas`);
    }
    const claims = tokens.map(claimOf);
    // A token contains both a topic name and a topic id, but only the name is authorized. That is
    // safe: if a forged token has another topic's id, the two do not match, and no log is read.
    for (const { topic } of claims) access.check(caller, 'verifyReceipts', 'topic', topic);
    return { nodeId, findings: await partitions.receipts.check(claims) };
  }
}

function claimOf(token: string, index: number): WriteReceiptTokenContent {
  const claim = parseWriteReceiptToken(token);
  if (claim !== undefined) return claim;
  throw new ApiError('INVALID_REQUEST', `tokens[${index}]: ${INVALID_WRITE_RECEIPT_MESSAGE}`);
}
