import type { BrokerProcess } from '../../lib/cluster.ts';
import type { Figures } from '../../lib/figures.ts';
import { pause, until } from '../../lib/wait.ts';
import { anyOf } from './fault-rounds.ts';
import type { Context } from './figures.ts';

const ROLES = ['source', 'target', 'controller'] as const;
const LOOK_EVERY_MS = 100;
const DEAD_MS = 500;
/** From a broker's return to the next kill. */
const GAP_MS = 2000;

/** While replicas move, kills and restarts a source, a target and the controller in turn, one at a time. */
export class MoveKills {
  readonly #context: Context;
  readonly #counts = { sourceKills: 0, targetKills: 0, controllerKills: 0 };
  readonly #done: Promise<void>;
  #isStopped = false;

  constructor(context: Context) {
    this.#context = context;
    this.#done = this.#run();
    // `stop` rejects with it.
    this.#done.catch((error: unknown) => context.say(String(error)));
  }

  async stop(): Promise<Figures> {
    this.#isStopped = true;
    await this.#done;
    return this.#counts;
  }

  async #run(): Promise<void> {
    for (let kills = 0; !this.#isStopped; await pause(LOOK_EVERY_MS)) {
      const role = ROLES[kills % ROLES.length] ?? 'source';
      // The controller may be changing.
      const broker = await this.#find(role).catch(() => undefined);
      if (broker?.running !== true) continue;
      this.#context.say(`kill the ${role}, broker ${broker.id}`);
      await broker.kill();
      kills++;
      this.#counts[`${role}Kills`]++;
      await pause(DEAD_MS);
      broker.start();
      await until(
        `broker ${broker.id} to be back`,
        async () => !broker.running || (await fetch(`http://${broker.httpAddress}/readyz`)).ok,
        { everyMs: LOOK_EVERY_MS },
      );
      await pause(GAP_MS);
    }
  }

  async #find(role: (typeof ROLES)[number]): Promise<BrokerProcess | undefined> {
    const { cluster, relevo } = this.#context;
    const move = anyOf((await relevo.admin.moves.list()).moves);
    if (move === undefined) return undefined;
    const { topic, partition, from, to } = move;
    const id = await {
      // The leader is the one that sends.
      source: async () => (await relevo.admin.describeTopic(topic)).partitions[partition]?.leader,
      target: () => to.find((each) => !from.includes(each)),
      controller: async () => (await relevo.admin.describeCluster()).controllerId,
    }[role]();
    return cluster.brokers.find((broker) => broker.id === id);
  }
}
