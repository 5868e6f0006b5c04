/** Brokers that run a small coordinator on the topic `orders`. */
import { utf8Decode, utf8Encode } from '@relevo/base/bytes';
import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import type {
  CallId,
  CoordinatorRecord,
  CoordinatorDecision,
  CoordinatorTime,
  CoordinatorReply,
  CoordinatorStateShard,
} from '@relevo/coordination/shard';
import { EMPTY_COORDINATOR_DECISION } from '@relevo/coordination/shard';
import { simulatedCodecs } from '@relevo/simulation/simulated-codecs';
import { CoordinatorShardHost } from '#compiled/coordinators/shard-host';
import type { ShardCallOutcome } from '#compiled/coordinators/running-shard';
import { PartitionWorld } from '../../../server/test/partitions/partition-world.ts';

export const SESSION_MS = 1_000;

type Asked =
  | { readonly kind: 'set'; readonly values: Readonly<Record<string, string>> }
  | { readonly kind: 'get'; readonly key: string }
  /** Answered when the key has a value. */
  | { readonly kind: 'await'; readonly key: string }
  /** The key is removed after `SESSION_MS` without another one. */
  | { readonly kind: 'keep'; readonly key: string };

/** A table, some of whose keys live as long as somebody keeps them. */
class TableShard implements CoordinatorStateShard<Asked, string, string> {
  readonly #table = new Map<string, string>();
  readonly #sessions = new Map<string, number>();
  readonly #waiting = new Map<CallId, string>();

  handle(
    asked: Asked,
    to: CallId,
    { monotonicMs }: CoordinatorTime,
  ): CoordinatorDecision<string, string> {
    switch (asked.kind) {
      case 'set': {
        const entries = Object.entries(asked.values);
        return {
          records: entries.map(([key, value]) => record(key, value)),
          replies: [reply(to, 'set'), ...this.#woken(asked.values)],
          notices: Object.keys(asked.values),
        };
      }
      case 'get':
        return answer(to, this.#table.get(asked.key) ?? 'nothing');
      case 'await':
        this.#waiting.set(to, asked.key);
        return EMPTY_COORDINATOR_DECISION;
      case 'keep':
        this.#sessions.set(asked.key, monotonicMs + SESSION_MS);
        return answer(to, this.#table.get(asked.key) ?? 'nothing');
    }
  }

  isNeverRetried = (asked: Asked): boolean =>
    asked.kind === 'set' && Object.values(asked.values).includes('left');
  needsFreshState = (asked: Asked): boolean => asked.kind === 'get' && asked.key === 'latest';
  needsAllWritten = (asked: Asked): boolean => asked.kind === 'get' && asked.key === 'written';

  #woken(values: Readonly<Record<string, string>>): CoordinatorReply<string>[] {
    return [...this.#waiting].flatMap(([to, key]) => {
      const value = values[key];
      return value !== undefined && this.#waiting.delete(to) ? [reply(to, value)] : [];
    });
  }

  abandonCall(call: CallId): void {
    this.#waiting.delete(call);
  }

  tick({ monotonicMs }: CoordinatorTime): CoordinatorDecision<string, string> {
    const gone = [...this.#sessions].filter(([, endMs]) => endMs <= monotonicMs);
    for (const [key] of gone) this.#sessions.delete(key);
    return { ...EMPTY_COORDINATOR_DECISION, records: gone.map(([key]) => record(key, null)) };
  }

  nextDeadlineMs(): number | undefined {
    return this.#sessions.size === 0 ? undefined : Math.min(...this.#sessions.values());
  }

  topicsChanged = (): CoordinatorDecision<string, string> => EMPTY_COORDINATOR_DECISION;
  loaded({ monotonicMs }: CoordinatorTime): CoordinatorDecision<string, string> {
    const kept = [...this.#table.keys()].filter((key) => key.startsWith('kept'));
    for (const key of kept) this.#sessions.set(key, monotonicMs + SESSION_MS);
    return EMPTY_COORDINATOR_DECISION;
  }

  replay({ key, value }: CoordinatorRecord): void {
    if (value === null) this.#table.delete(utf8Decode(key));
    else this.#table.set(utf8Decode(key), utf8Decode(value));
  }
}

const record = (key: string, value: string | null): CoordinatorRecord => ({
  key: utf8Encode(key),
  value: value === null ? null : utf8Encode(value),
});
const reply = (to: CallId, response: string): CoordinatorReply<string> => ({
  to,
  outcome: { response },
});
const answer = (to: CallId, response: string): CoordinatorDecision<string, string> => ({
  ...EMPTY_COORDINATOR_DECISION,
  replies: [reply(to, response)],
});

export class ShardWorld extends PartitionWorld {
  readonly hosts = new Map<number, CoordinatorShardHost<Asked, string, string>>();
  readonly notices: string[] = [];

  /** Boots brokers that coordinate. */
  async coordinate(...ids: number[]): Promise<void> {
    const booting = this.boot(...ids);
    const isUp = (): boolean => ids.every((id) => this.brokers.has(id));
    await this.world.until('the processes run', isUp, 100);
    for (const id of ids) {
      const { ports, manager: partitions } = this.broker(id);
      this.hosts.set(
        id,
        new CoordinatorShardHost(
          {
            ...ports,
            partitions,
            stateBudgets: new StateMemoryBudgets(Infinity),
            expiry: { nowMs: () => ports.clock.wallMs(), pause: () => undefined },
            codecs: simulatedCodecs,
          },
          {
            topic: 'orders',
            newShard: () => new TableShard(),
            notify: (notice) => this.notices.push(notice),
          },
        ),
      );
    }
    await booting;
  }

  /** The response, or the code of the refusal. */
  ask(id: number, asked: Asked): Promise<string> {
    return new Promise((resolve) => {
      this.start(id, asked, (outcome) =>
        resolve('response' in outcome ? outcome.response : outcome.refusal.code),
      );
    });
  }

  start(
    id: number,
    asked: Asked,
    done: (outcome: ShardCallOutcome<string>) => void,
  ): (() => void) | undefined {
    return this.hosts.get(id)?.call(0, asked, 100, done);
  }

  async serving(id: number): Promise<void> {
    let last = '';
    const isServing = async (): Promise<void> => {
      while (last !== 'nothing') {
        last = await this.ask(id, { kind: 'get', key: 'no such key' });
        if (last !== 'nothing') await this.world.sleep(5);
      }
    };
    void isServing();
    await this.world.until(
      `broker ${id} coordinates`,
      () => last === 'nothing',
      20_000,
      () => last,
    );
  }
}
