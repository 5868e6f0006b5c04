/**
 * Combines the offset lookups of all plain-record consumers of this broker into a few requests per
 * leader. Lookups made within a moment go into one request, and equal lookups are sent once.
 */
import { messageOf } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { Channel, Timers } from '@relevo/base/ports';
import {
  FetchService,
  listOffsetsPartition,
  listOffsetsRequest,
  type ListedOffset,
} from '@relevo/rpc/gen/client/fetch';
import type { ReadEnd } from '../../partitions/partition-io.ts';
import { isolationOf } from '../../doors/grpc/isolation.ts';

/** Lookups made within this time are sent in one request, ms. */
const GATHER_MS = 1;
/** Concurrent requests to one leader. Later lookups wait for one of them to be answered. */
const REQUESTS_MAX = 2;
/** Lookups in one request. */
const LOOK_UPS_MAX = 1_000;
const DEADLINE_MS = 5_000;

export interface OffsetLookUp {
  readonly topicId: string;
  readonly partition: number;
  /** -2: earliest; -1: latest; else ms since 1970. */
  readonly timestampMs: number;
  readonly upTo: ReadEnd;
}

interface Question {
  readonly at: OffsetLookUp;
  readonly answer: Promise<ListedOffset>;
  readonly resolve: (answer: ListedOffset) => void;
  readonly reject: (error: RpcError) => void;
}

/** The requests to one leader with one isolation. */
interface Lane {
  readonly name: string;
  readonly upTo: ReadEnd;
  readonly address: string;
  /**
   * Queued lookups by their content. A lookup that was already sent is not shared: "latest" may
   * have moved since.
   */
  readonly queued: Map<string, Question>;
  underWay: number;
  scheduled: boolean;
}

export interface LeaderOffsetsDeps {
  readonly timers: Timers;
  /**
   * The connection to the broker at an address. Throws an RpcError when this broker is stopping.
   */
  readonly channel: (address: string) => Channel;
}

export class LeaderOffsets {
  readonly #deps: LeaderOffsetsDeps;
  readonly #lanes = new Map<string, Lane>();

  constructor(deps: LeaderOffsetsDeps) {
    this.#deps = deps;
  }

  /** Asks the leader at `address`. Rejects with an RpcError if it does not respond. */
  lookUp(address: string, at: OffsetLookUp): Promise<ListedOffset> {
    const { upTo } = at;
    const name = `${address} ${upTo}`;
    let lane = this.#lanes.get(name);
    if (lane === undefined) {
      lane = { name, upTo, address, queued: new Map(), underWay: 0, scheduled: false };
      this.#lanes.set(name, lane);
    }
    const key = `${nameOf(at)}/${at.timestampMs}`;
    let question = lane.queued.get(key);
    if (question === undefined) {
      question = ask(at);
      lane.queued.set(key, question);
      this.#schedule(lane);
    }
    return question.answer;
  }

  #schedule(lane: Lane): void {
    if (lane.scheduled || lane.underWay >= REQUESTS_MAX) return;
    lane.scheduled = true;
    this.#deps.timers.after(GATHER_MS, () => {
      lane.scheduled = false;
      this.#send(lane);
    });
  }

  #send(lane: Lane): void {
    const questions = takeQuestions(lane);
    if (questions.size === 0) {
      if (lane.underWay === 0) this.#lanes.delete(lane.name);
      return;
    }
    lane.underWay += 1;
    void this.#ask(lane, questions).finally(() => {
      lane.underWay -= 1;
      this.#schedule(lane);
    });
    if (lane.queued.size > 0) this.#schedule(lane);
  }

  async #ask({ address, upTo }: Lane, questions: ReadonlyMap<string, Question>): Promise<void> {
    const partitions = [...questions.values()].map(({ at }) =>
      listOffsetsPartition({ ...at, leaderEpoch: -1 }),
    );
    const request = listOffsetsRequest({ partitions, isolation: isolationOf(upTo) });
    try {
      const response = await this.#deps
        .channel(address)
        .call(FetchService.listOffsets, request, { deadlineMs: DEADLINE_MS });
      for (const answer of response.partitions) questions.get(nameOf(answer))?.resolve(answer);
      failAll(
        questions,
        new RpcError('UNAVAILABLE', `the response of ${address} lacks this partition`),
      );
    } catch (error) {
      failAll(
        questions,
        error instanceof RpcError ? error : new RpcError('INTERNAL', messageOf(error)),
      );
    }
  }
}

/** Rejects the lookups that are not answered yet. */
function failAll(questions: ReadonlyMap<string, Question>, error: RpcError): void {
  for (const { reject } of questions.values()) reject(error);
}

function ask(at: OffsetLookUp): Question {
  let resolve: Question['resolve'] = () => undefined;
  let reject: Question['reject'] = () => undefined;
  const answer = new Promise<ListedOffset>((onAnswer, onError) => {
    resolve = onAnswer;
    reject = onError;
  });
  return { at, answer, resolve, reject };
}

/**
 * Takes lookups for one request from the queue, at most one per partition: the response names only
 * partitions.
 */
function takeQuestions(lane: Lane): Map<string, Question> {
  const taken = new Map<string, Question>();
  for (const [key, question] of lane.queued) {
    if (taken.size >= LOOK_UPS_MAX) break;
    const name = nameOf(question.at);
    if (taken.has(name)) continue;
    lane.queued.delete(key);
    taken.set(name, question);
  }
  return taken;
}

const nameOf = (at: { readonly topicId: string; readonly partition: number }): string =>
  `${at.topicId}/${at.partition}`;
