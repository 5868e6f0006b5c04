/** A checked cluster whose topic "t" is rewound through the controller, under a paused mirror. */
import { NO_MIRROR_DIVERGENCE_POINT } from '@relevo/controller/mirrors/mirror-moments';
import { archivePointerOf } from '@relevo/controller/parts/archive';
import { safeTruncationOffsets } from '@relevo/mirrors/handover/rewind-offsets';
import { SimulatedObjectStore } from '@relevo/simulation/simulated-store';
import { SimulationWorld } from '@relevo/simulation/world';
import { ArchiveChecker } from '#compiled/checkers/archive-checker';
import { InvariantCheckedCluster } from '#compiled/cluster/checked-cluster';
import { Stage } from './archive-stage.ts';
import { MirrorStage, startCluster } from './mirrors-stage.ts';

export class RewindStage extends Stage {
  override readonly cluster = new InvariantCheckedCluster(this.world, {
    store: this.store,
    name: 'site',
    settings: () => this.settings,
  });
  #calls = 0;

  get topicId() {
    return this.cluster.image.topicsByName.get('t').id;
  }

  get pointer() {
    return archivePointerOf(this.cluster.image, this.topicId, 0);
  }

  async insist<Result>(call: () => Promise<Result>): Promise<Result> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await call();
      } catch (error) {
        if (attempt === 40) throw error;
        await this.world.sleep(500);
      }
    }
  }

  change(kind: string, value: object) {
    const { cluster } = this;
    const id = cluster.image.mirrors.get('old').changeId;
    return this.insist(() =>
      cluster
        .parts(cluster.ids.find((one) => cluster.serves(one)))
        .controller.alterMirror({ name: 'old', basis: id, id, change: { case: kind, value } }),
    );
  }

  transition(event: string, fields: object = {}) {
    const topic = { topicId: this.topicId, ends: [], cut: undefined, sourceTopicId: '', ...fields };
    return this.change('transition', { event, topics: [topic], problem: '', closes: false });
  }

  /** Returns the offset that the topic was rewound to. It stays read-only until `reopen`. */
  async rewind(end: number, stable = end) {
    const { cluster, world } = this;
    await this.transition('rejoin', {
      cut: { ...NO_MIRROR_DIVERGENCE_POINT, ends: [end], stables: [stable] },
    });
    const call = (broker, method, request, deadlineMs) =>
      new Promise((resolve) =>
        world.process(`caller-${this.#calls++}`).boot(({ transport }) => {
          resolve(transport.dial(cluster.addressOf(broker)).call(method, request, { deadlineMs }));
        }),
      );
    const deps = { image: () => cluster.image, brokerCalls: { call } };
    const ends = await this.insist(() => safeTruncationOffsets(deps, this.topicId, [end]));
    await this.transition('rewound', { ends });
    return ends[0];
  }

  async reopen() {
    await this.transition('failOver');
    const phase = () => this.cluster.image.mirroredTopics.get(this.topicId).phase;
    await this.world.until('the topic is writable', () => phase() === 'promoted', 60_000);
    await this.world.sleep(200);
    this.producer = this.relevo.producer({ compression: 'none' });
  }

  untilInSync() {
    const state = () => this.cluster.image.topicsByName.get('t').partitions[0];
    const isWhole = () =>
      state().isr.length === state().replicas.length && state().offline.length === 0;
    return this.world.until('all are in sync', isWhole, 60_000, () => JSON.stringify(state()));
  }
}

export function rewinding(run: (stage: RewindStage) => Promise<void>, seed = 1, settings = {}) {
  const world = new SimulationWorld({ seed, limitMs: 300_000 });
  const stage = new RewindStage(world, new SimulatedObjectStore(world), settings, 'unused', 0);
  new ArchiveChecker(world, stage.store).watch(stage.cluster);
  return world.run(async () => {
    const [source] = await Promise.all([startCluster(world, 'source', 1), stage.start()]);
    await source.create('other', {});
    await new MirrorStage(source, stage).create({ topics: ['other'] });
    await stage.admin.mirrors.pause('old');
    // Without its source, the mirror cannot finish a rejoin, and so leaves the rewinds to the test.
    await source.cluster.process(0).kill({ unsynced: 'keep' });
    await run(stage);
  });
}
