/** `admin.moves`: moves replicas between brokers (KIP-455). */
import { errorCodeFromWireNumber } from '@relevo/base/errors';
import { BalancerService, MovesService } from '@relevo/rpc/gen/client/moves';
import type * as wire from '@relevo/rpc/gen/client/moves';
import { RelevoError, brokerError } from '@relevo/client-connection/errors';
import {
  checkFunction,
  checkOptionNames,
  checkedBoolean,
  invalidArgument,
  checkedArray,
  checkedInteger,
} from '@relevo/client-connection/options';
import type { TopicPartition } from '@relevo/client-connection/topic-partition';
import { pollUntilDone } from '@relevo/client-connection/waiting';
import {
  checkAdminCallOptions,
  checkInt32ArrayOption,
  checkTopicNameIsString,
} from './admin-options.ts';
import type { AdminCallOptions } from './admin-options.ts';
import type { AdminRpcCaller } from './admin-rpc-caller.ts';

export type MovePlan = wire.MovePlan;
export type PlannedMove = wire.PlannedMove;
export type ListedMoves = wire.ListMovesResponse;
export type RunningMove = wire.RunningMove;

export interface ReassignmentThrottleOptions extends AdminCallOptions {
  /** The total rate limit for the replica moves of this call. Default: none, but client traffic has priority. */
  readonly bytesPerSecond?: number;
}

export interface MoveTarget extends TopicPartition {
  /** The brokers that shall have the partition, the preferred leader first. */
  readonly replicas: readonly number[];
}

export interface NewMoves extends ReassignmentThrottleOptions {
  readonly partitions: readonly MoveTarget[];
  /** Whether to reject a reassignment that changes a partition's number of replicas. Default: false. */
  readonly keepReplicationFactor?: boolean;
}

export interface MovesCancellation extends AdminCallOptions {
  readonly partitions: readonly TopicPartition[];
}

export interface ReplicationFactorChange extends ReassignmentThrottleOptions {
  readonly topic: string;
  readonly replicationFactor: number;
  /** Whether to allow a replication factor below the topic's `min.insync.replicas`. Default: false. */
  readonly force?: boolean;
}

export interface RebalanceOptions extends ReassignmentThrottleOptions {
  /** Start the moves, whatever `balancer.mode` is. Default: false. */
  readonly execute?: boolean;
}

export interface MovesQuery extends AdminCallOptions {
  /** Only the replica moves of these topics. Default: all. */
  readonly topics?: readonly string[];
}

export interface ProgressOptions {
  /** How long to wait. Default: no limit, but the wait fails if the cluster does not answer for a minute. */
  readonly timeoutMs?: number;
  /** Ends the wait, not the moves. */
  readonly signal?: AbortSignal;
  /** Called about twice a second with the replica moves that are still unfinished. */
  readonly onProgress?: (moves: ListedMoves) => void;
}

export type MovesWait = ProgressOptions & Pick<MovesQuery, 'topics'>;

const INT32_MAX = 2 ** 31 - 1;

export class MovesAdmin {
  readonly #calls: AdminRpcCaller;

  /** Created by `Admin`. */
  constructor(calls: AdminRpcCaller) {
    this.#calls = calls;
  }

  /**
   * Starts or changes partition reassignments, which the balancer will not undo. Use `wait` to
   * await their end. If some are refused, it rejects with the first error, such as
   * INVALID_REPLICA_ASSIGNMENT, but the other partitions still move.
   */
  async start(options: NewMoves): Promise<void> {
    const names = { partitions: true, keepReplicationFactor: true } as const;
    const bytesPerSecond = checkThrottled('call of moves.start', options, names);
    const partitions = checkedArray('partitions', options.partitions).map((target) => {
      checkOptionNames('move', target, { topic: true, partition: true, replicas: true });
      const { replicas } = target;
      checkInt32ArrayOption('replicas', replicas);
      if (replicas.length > 0) return { ...checkedPartition(target), replicas };
      throw invalidArgument(
        'replicas',
        'at least one broker',
        replicas,
        ': moves.cancel ends a move',
      );
    });
    const keep = checkedBoolean('keepReplicationFactor', options.keepReplicationFactor ?? false);
    const request = { partitions, bytesPerSecond, keepReplicationFactor: keep };
    const answer = await this.#calls.call(
      MovesService.alterMoves,
      request,
      'starting moves',
      options,
    );
    checkResults(answer.results);
  }

  /** Cancels the reassignment of these partitions. Resolves to the partitions that were being reassigned. */
  async cancel(options: MovesCancellation): Promise<readonly TopicPartition[]> {
    checkAdminCallOptions('call of moves.cancel', options, { partitions: true });
    const partitions = checkedArray('partitions', options.partitions).map((each) => ({
      ...checkedPartition(each),
      replicas: [],
    }));
    const request = { partitions, bytesPerSecond: 0, keepReplicationFactor: false };
    const answer = await this.#calls.call(
      MovesService.alterMoves,
      request,
      'cancelling moves',
      options,
    );
    const results = answer.results.filter(
      ({ error }) => errorCodeFromWireNumber(error) !== 'NO_REASSIGNMENT_IN_PROGRESS',
    );
    checkResults(results);
    return results.map(({ topic, partition }) => ({ topic, partition }));
  }

  /** Starts to change a topic's replication factor. Rejects with INVALID_REPLICATION_FACTOR if it is not allowed. */
  async setReplicationFactor(options: ReplicationFactorChange): Promise<MovePlan> {
    const names = { topic: true, replicationFactor: true, force: true } as const;
    const bytesPerSecond = checkThrottled('call of moves.setReplicationFactor', options, names);
    const { topic, replicationFactor, force = false } = options;
    checkTopicNameIsString(topic);
    checkedInteger('replicationFactor', replicationFactor, 1, INT32_MAX);
    const request = {
      topic,
      replicationFactor,
      force: checkedBoolean('force', force),
      bytesPerSecond,
    };
    const what = `changing the replication factor of topic "${topic}"`;
    return this.#calls.call(MovesService.setReplicationFactor, request, what, options);
  }

  /** What the balancer would move to even out replicas, leaders and bytes. Changes nothing without `execute`. */
  async rebalance(options: RebalanceOptions = {}): Promise<MovePlan> {
    const bytesPerSecond = checkThrottled('call of moves.rebalance', options, { execute: true });
    const request = {
      execute: checkedBoolean('execute', options.execute ?? false),
      bytesPerSecond,
      cancel: false,
    };
    const how = request.execute ? 'call' : 'read';
    return this.#calls[how](BalancerService.rebalance, request, 'rebalancing', options);
  }

  /** Cancels the balancer's current replica moves. With `balancer.mode=auto`, it may start new ones; see `notes`. */
  async cancelRebalance(options: AdminCallOptions = {}): Promise<Pick<MovePlan, 'notes'>> {
    checkAdminCallOptions('call of moves.cancelRebalance', options);
    const request = { execute: false, bytesPerSecond: 0, cancel: true };
    const what = 'cancelling the rebalance';
    const { notes } = await this.#calls.call(BalancerService.rebalance, request, what, options);
    return { notes };
  }

  /** The running moves with their progress, those that wait for their turn, and the brokers that are being decommissioned. */
  async list(options: MovesQuery = {}): Promise<ListedMoves> {
    checkAdminCallOptions('call of moves.list', options, { topics: true });
    const { topics = [] } = options;
    for (const topic of checkedArray('topics', topics)) checkTopicNameIsString(topic);
    return this.#calls.read(MovesService.listMoves, { topics }, 'listing the moves', options);
  }

  /**
   * Waits until all replica moves, rebalances and decommissions have ended; with `topics`, only for
   * the running moves of those topics. The wait survives broker and controller failures. A timeout
   * rejects with TIMED_OUT, but does not stop the moves.
   */
  async wait(options: MovesWait = {}): Promise<void> {
    checkAdminCallOptions('call of moves.wait', options, { topics: true, onProgress: true });
    const { topics = [], onProgress } = options;
    checkFunction('onProgress', onProgress);
    await pollUntilDone(this.#calls.ports, options, async (within) => {
      const listed = await this.list({ topics, ...within });
      const { moves, waiting, rebalancing, decommissions } = listed;
      const hasMore = topics.length === 0 && (rebalancing || waiting + decommissions.length > 0);
      if (moves.length === 0 && !hasMore) return undefined;
      onProgress?.(listed);
      return `waiting for moves (${moves.length} running, ${waiting} not begun)${firstStalledMoveText(listed)}`;
    });
  }
}

/** Describes the first stalled move, as the end of an error message. It is empty if all moves make progress. */
export function firstStalledMoveText({ moves }: ListedMoves): string {
  const move = moves.find(({ stalled }) => stalled !== '');
  return move === undefined ? '' : `; ${move.topic}-${move.partition} is stalled: ${move.stalled}`;
}

/** Validates the options of a throttled call, and returns `bytesPerSecond`, where 0 means no limit. */
function checkThrottled(
  what: string,
  options: ReassignmentThrottleOptions,
  names: Readonly<Record<string, true>>,
): number {
  checkAdminCallOptions(what, options, { ...names, bytesPerSecond: true });
  return checkedInteger('bytesPerSecond', options.bytesPerSecond ?? 0, 0, Number.MAX_SAFE_INTEGER);
}

function checkedPartition(given: TopicPartition): TopicPartition {
  if (typeof given !== 'object' || given === null) {
    throw invalidArgument('one of partitions', 'an object with topic and partition', given);
  }
  checkTopicNameIsString(given.topic);
  return {
    topic: given.topic,
    partition: checkedInteger('partition', given.partition, 0, INT32_MAX),
  };
}

function checkResults(results: readonly wire.MoveResult[]): void {
  const refused = results.filter(({ error }) => error !== 0);
  const [first] = refused;
  if (first === undefined) return;
  const { topic, partition, error, message } = first;
  const why = message === '' ? brokerError(`${topic}-${partition}`, error, '').message : message;
  const others = results.length - refused.length;
  const rest = others === 0 ? '' : ` (${others} of ${results.length} partitions were accepted)`;
  throw new RelevoError(errorCodeFromWireNumber(error), why + rest);
}
