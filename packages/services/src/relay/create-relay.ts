/**
 * Creates the relay, which produces and consumes for clients that know no partition leaders. Also
 * defines the calls that this broker answers, as a leader, for the relays of all brokers.
 */
import { ApiError } from '@relevo/base/errors';
import type { MetadataFreshness } from '@relevo/node/lifecycle/metadata-freshness';
import type { InterBrokerCalls } from '@relevo/node/peers/inter-broker-calls';
import {
  LEADER_RELAY_APPEND_CALL,
  LEADER_RELAY_FETCH_CALL,
  LEADER_RELAY_OFFSETS_CALL,
} from '@relevo/node/peers/calls/records';
import type {
  LeaderAppendResponse,
  ProxyFetchResult,
  LeaderAppendRequest,
  ProxyFetchRequest,
  LeaderOffsetLookUps,
  PartitionLeaderCalls,
} from '@relevo/node/peers/leaders';
import { defineKeyedSendAppendRun } from '@relevo/node/peers/keyed-send-calls';
import { RELAY_PRODUCER_RULES } from '@relevo/replicas/partition-io';
import { INTERNAL_CALLER } from '../core/access.ts';
import type { PartitionFetchOutcome } from '../core/fetch-request-handler.ts';
import { hasMoreRecords } from '../core/fetch-request-handler.ts';
import type { RecordServices } from '../core/record-services.ts';
import { appendBatchGroupAsLeader } from './append-runs.ts';
import { ProduceConsumeProxy } from './produce-consume-proxy.ts';
import type { ProduceConsumeProxyDeps } from './produce-consume-proxy.ts';
import { OVERLAPPING_FETCH_WAIT_MS } from './proxy-fetch-combiner.ts';
import { RelayWriterEpochFencing } from './relay-writer-epoch-fencing.ts';

export interface CreateProduceConsumeProxyDeps
  extends
    Omit<ProduceConsumeProxyDeps, 'leaders' | 'newProducer' | 'untilCurrent'>,
    Omit<RecordServices, 'internalTopics' | 'component'> {
  readonly brokerCalls: InterBrokerCalls;
  readonly freshness: Pick<MetadataFreshness, 'untilCurrent'>;
}

export function createProduceConsumeProxy(deps: CreateProduceConsumeProxyDeps): {
  readonly relay: ProduceConsumeProxy;
  readonly leaders: PartitionLeaderCalls;
} {
  const leaders = defineLeaders(deps);
  const newProducer = (): ReturnType<ProduceConsumeProxyDeps['newProducer']> =>
    deps.producerIds.take();
  const untilCurrent = (): Promise<void> => deps.freshness.untilCurrent();
  const appendRun = defineKeyedSendAppendRun(
    deps.brokerCalls,
    (request) => appendBatchGroupAsLeader(deps.produces, request),
    (stream) => deps.produces.attachBroker(stream),
  );
  return {
    relay: new ProduceConsumeProxy({ ...deps, leaders, appendRun, newProducer, untilCurrent }),
    leaders,
  };
}

/**
 * Defines the calls with which a broker produces and fetches at partition leaders on behalf of its
 * clients. The requests come from this process or another broker, and are already authorized.
 * Appends and fetches each use a separate stream, because appends may be paused by back-pressure
 * and fetches have large responses.
 */
function defineLeaders(deps: CreateProduceConsumeProxyDeps): PartitionLeaderCalls {
  const { brokerCalls, produces, fetches, offsets } = deps;
  const append = appender(deps);
  const fetch = (request: ProxyFetchRequest): Promise<readonly ProxyFetchResult[]> =>
    new Promise((done, fail) => {
      const partitions = request.partitions.map((at) => ({ ...at, leaderEpoch: -1 }));
      // The calling broker uses `OVERLAPPING_FETCH_WAIT_MS` for fetches that combine many idle consumers. Such
      // a fetch must not wait for one partition's download from the object store, as that delays
      // all.
      const isPoll = request.maxWaitMs === OVERLAPPING_FETCH_WAIT_MS;
      fetches.fetch(
        INTERNAL_CALLER,
        { ...request, partitions, minBytes: 1, isPoll },
        (parts, release) => {
          // Fail if records exist, but there was no memory to read them. A caller with `maxWaitMs` 0
          // would mistake an empty response for the end of the log.
          if (
            request.maxWaitMs === 0 &&
            parts.every(isEmpty) &&
            parts.some((part) => hasMoreRecords(request, part))
          )
            fail(
              new ApiError(
                'THROTTLED',
                'slow consumers use all of fetch.memory.max.bytes: try again later',
              ),
            );
          else done(parts.map(fetchedOf));
          release();
        },
      );
    });
  const lookUp = async ({
    lookUps,
    upTo,
  }: LeaderOffsetLookUps): ReturnType<PartitionLeaderCalls['offsets']> => {
    const answers = await offsets.list(
      INTERNAL_CALLER,
      lookUps.map((at) => ({ ...at, leaderEpoch: -1, upTo })),
    );
    const byEpoch = lookUps.filter(({ endOfEpoch }) => endOfEpoch !== undefined);
    const queries = byEpoch.map((at) => ({ ...at, leaderEpoch: -1, epoch: at.endOfEpoch ?? -1 }));
    const ends = queries.length === 0 ? [] : await offsets.epochEnds(INTERNAL_CALLER, queries);
    return answers.map((answer, index) => {
      const at = lookUps[index];
      const end = at && ends[byEpoch.indexOf(at)];
      if (end) return end.kind === 'found' ? { kind: 'found', offset: end.endOffset } : end;
      const offset = at?.isHidden === true ? offsets.hiddenEnd(at) : undefined;
      return offset === undefined ? answer : { kind: 'found', offset };
    });
  };
  return {
    append: brokerCalls.define(LEADER_RELAY_APPEND_CALL, append, {
      lane: 'produce',
      attach: (stream) => produces.attachBroker(stream),
    }),
    fetch: brokerCalls.define(LEADER_RELAY_FETCH_CALL, fetch, { lane: 'fetch' }),
    offsets: brokerCalls.define(LEADER_RELAY_OFFSETS_CALL, lookUp),
  };
}

const isEmpty = ({ outcome }: PartitionFetchOutcome): boolean =>
  outcome.kind === 'records' && outcome.batches.length === 0;

function appender({
  produces,
  partitions,
  random,
}: CreateProduceConsumeProxyDeps): (request: LeaderAppendRequest) => Promise<LeaderAppendResponse> {
  const epochs = new RelayWriterEpochFencing(random);
  const refused = { kind: 'refused', code: 'NOT_LEADER_OR_FOLLOWER', written: 'no' } as const;
  return (request) =>
    new Promise((done) => {
      const { fence, invalid } = request;
      const check =
        invalid === undefined
          ? undefined
          : async () => () => new ApiError('INVALID_RECORD', invalid);
      const leaderEpoch = fence === undefined ? -1 : partitions.led(request)?.leaderEpoch;
      if (leaderEpoch === undefined)
        return done({ ...refused, message: 'the broker does not lead the partition' });
      const guard = fence && epochs.admit(fence, leaderEpoch);
      if (guard === undefined)
        produces.produce(
          INTERNAL_CALLER,
          { ...request, leaderEpoch, check, producerRules: RELAY_PRODUCER_RULES },
          done,
        );
      else done({ ...refused, guard, message: 'the writers must be confirmed again' });
    });
}

function fetchedOf({
  target: { topicId, partition },
  outcome,
}: PartitionFetchOutcome): ProxyFetchResult {
  const { kind } = outcome;
  if (kind === 'refused') return { topicId, partition, ...outcome };
  if (kind === 'diverging') return { topicId, partition, kind, endOffset: outcome.from.endOffset };
  // Copy the batches: the read's memory is reused, but decoded records are views of these bytes.
  const batches = new Uint8Array(outcome.batches);
  return { topicId, partition, kind, batches, aborted: outcome.aborted };
}
