/** Collects the sizes of the partition logs. It asks every broker, because each knows only its own. */
import { RpcError } from '@relevo/base/ports';
import { AdminService, describeLogDirsRequest } from '@relevo/rpc/gen/client/admin';
import type { DescribeLogDirsResponse } from '@relevo/rpc/gen/client/admin';
import type { BrokerConnectionPool } from '@relevo/client-connection/broker-connection-pool';
import { toRelevoError } from '@relevo/client-connection/errors';
import type { RelevoError } from '@relevo/client-connection/errors';

const ANSWER_MS = 5_000;

/** A log on a broker. */
export interface LogSize {
  readonly topic: string;
  readonly partition: number;
  /** Size of the record batches, without indexes. */
  readonly sizeBytes: number;
  readonly logStartOffset: number;
  readonly logEndOffset: number;
  /** Why the log cannot be used, or is not open yet; then the sizes are 0. Undefined: it is in use. */
  readonly unavailable: string | undefined;
  /**
   * The bytes that retention would have deleted, but keeps for a queue, for a group or as dead
   * letters (`group.protects.retention`). It is 0 on followers.
   */
  readonly keptBytes: number;
  /** The queue or group that is furthest behind, or `NAME.redrive` for dead letters. Undefined if there is none, or unknown. */
  readonly keptFor: string | undefined;
}

/** The data directory of a broker. */
export interface LogDir {
  readonly broker: number;
  /** Path on the broker's machine; empty if the broker did not answer. */
  readonly directory: string;
  /** The free space on the disk that holds the data directory. */
  readonly freeBytes: number;
  /** The total size of the partition logs listed in `logs`. */
  readonly sizeBytes: number;
  readonly logs: readonly LogSize[];
  /** Why the broker did not answer. */
  readonly error: RelevoError | undefined;
}

/** Asks each broker for the sizes of its logs. An empty `topics` means all topics. */
export function describeLogDirs(
  connections: BrokerConnectionPool,
  brokers: readonly { readonly id: number; readonly address: string }[],
  topics: readonly string[],
): Promise<readonly LogDir[]> {
  const request = describeLogDirsRequest({ topics });
  const options = { deadlineMs: connections.allowing(ANSWER_MS) };
  return Promise.all(
    brokers
      .toSorted((a, b) => a.id - b.id)
      .map(async ({ id, address }) => {
        try {
          const channel = connections.channel(address);
          const answer = await channel.call(AdminService.describeLogDirs, request, options);
          if (answer.nodeId === id) return logDir(id, answer);
          const why = `node ${answer.nodeId} answers there; if that lasts, check DNS and advertised.grpc`;
          throw new RpcError('UNAVAILABLE', why);
        } catch (error) {
          const what = `asking broker ${id} at ${address} for the sizes of its logs`;
          const nothing = { directory: '', freeBytes: 0, sizeBytes: 0, logs: [] };
          return { broker: id, ...nothing, error: toRelevoError(what, error) };
        }
      }),
  );
}

function logDir(broker: number, answer: DescribeLogDirsResponse): LogDir {
  const { directory, freeBytes, topics } = answer;
  const logs = topics.flatMap(({ topic, partitions }) =>
    partitions.map(({ unavailable, keptFor, ...log }) => ({
      topic,
      ...log,
      unavailable: unavailable === '' ? undefined : unavailable,
      keptFor: keptFor === '' ? undefined : keptFor,
    })),
  );
  const sizeBytes = logs.reduce((sum, log) => sum + log.sizeBytes, 0);
  return { broker, directory, freeBytes, sizeBytes, logs, error: undefined };
}
