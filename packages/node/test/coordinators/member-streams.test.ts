/** Members of groups on simulated brokers, through the service `GroupCoordinators`. */
import { ERROR_CODE_TABLE } from '@relevo/base/errors';
import { RpcError } from '@relevo/base/ports';
import type { RpcStreamSender, InjectableIoPorts } from '@relevo/base/ports';
import { AdminService, createTopicRequest } from '@relevo/rpc/gen/client/admin';
import {
  GroupsService,
  commitOffsetsRequest,
  committedOffset,
  groupHeartbeat,
  memberRequest,
  memberResponse,
} from '@relevo/rpc/gen/client/groups';
import type { GroupHeartbeat, MemberRequest, MemberResponse } from '@relevo/rpc/gen/client/groups';
import { SimulatedCluster } from '@relevo/simulation/simulated-cluster';
import { SimulationWorld } from '@relevo/simulation/world';
import { expect, test } from 'vitest';

const GRACE_MS = 3_000;
const SESSION_MS = 45_000;
const CALL = { deadlineMs: 10_000 };

/** A process with one member, which sends a heartbeat each second while it runs. */
class Member {
  readonly id: string;
  readonly #world: MemberWorld;
  readonly #ports: InjectableIoPorts;
  readonly #responses: MemberResponse[] = [];
  #stream: RpcStreamSender<MemberRequest> | undefined;
  #lastId = 0;
  epoch = 0;
  partitions = 0;
  notices = 0;
  end: RpcError | 'normal' | undefined;

  constructor(world: MemberWorld, ports: InjectableIoPorts, id: string) {
    this.#world = world;
    this.#ports = ports;
    this.id = id;
  }

  async join(): Promise<void> {
    const coordinator = await this.#world.find(this.#ports);
    this.#stream = this.#ports.transport.dial(coordinator).open(GroupsService.member, {
      onMessage: (response) => {
        if (response.correlationId === 0) this.notices += 1;
        else this.#responses.push(response);
      },
      onEnd: (error) => (this.end = error ?? 'normal'),
    });
    await this.heartbeat({
      rebalanceTimeoutMs: 60_000,
      owned: { topics: [] },
      subscription: { topics: ['orders'], topicPattern: '' },
    });
    this.#beat();
  }

  #beat(): void {
    if (!this.#world.world.process(this.id).alive) return;
    this.#ports.timers.after(1000, () => {
      if (this.end !== undefined) return;
      void this.heartbeat().then(() => this.#beat());
    });
  }

  async heartbeat(more: Partial<GroupHeartbeat> = {}): Promise<MemberResponse> {
    const value = groupHeartbeat({
      group: 'billing',
      memberId: this.id,
      memberEpoch: this.epoch,
      ...more,
    });
    const response = await this.ask({ case: 'heartbeat', value });
    const { heartbeat } = response;
    if (heartbeat === undefined) return response;
    this.epoch = heartbeat.memberEpoch;
    const { assignment } = heartbeat;
    if (assignment === undefined) return response;
    this.partitions = assignment.topics.flatMap((topic) => topic.partitions).length;
    return this.heartbeat({ owned: assignment });
  }

  async ask(request: MemberRequest['request']): Promise<MemberResponse> {
    const correlationId = ++this.#lastId;
    this.#stream?.send(memberRequest({ correlationId, request }));
    let answer: MemberResponse | undefined;
    const isAnswered = (): boolean => {
      answer = this.#responses.find((response) => response.correlationId === correlationId);
      return answer !== undefined || this.end !== undefined;
    };
    await this.#world.world.until('an answer', isAnswered, 60_000);
    return answer ?? memberResponse({ correlationId, error: -1 });
  }

  /** Ends the stream, but goes on. */
  reset(): void {
    this.#stream?.cancel(new RpcError('CANCELLED', 'the member is gone'));
  }
}

class MemberWorld {
  readonly world = new SimulationWorld({ seed: 1, limitMs: 600_000 });
  readonly cluster = new SimulatedCluster(this.world, {
    // Without a journal, one write that finds no room refuses a commit.
    settings: () => ({ 'log.young.bytes.max': '0' }),
    startOptions: () => ({
      authorizer: { allows: ({ address }) => !address.startsWith('stranger') },
    }),
  });

  async start(): Promise<void> {
    this.cluster.bootAll();
    const { ids } = this.cluster;
    const isReady = (): boolean =>
      ids.every(
        (id) =>
          this.cluster.node(id) !== undefined && this.cluster.node(id)?.unready() === undefined,
      );
    await this.world.until('all brokers serve', isReady, 60_000);
    const ports = await this.process('admin');
    const channel = ports.transport.dial(this.cluster.addresses[0] ?? '');
    const topic = createTopicRequest({ name: 'orders', partitions: 6, replicationFactor: 3 });
    await channel.call(AdminService.createTopic, topic, CALL);
  }

  async process(name: string): Promise<InjectableIoPorts> {
    let ports: InjectableIoPorts | undefined;
    this.world.process(name).boot((made) => (ports = made));
    await this.world.until(`${name} runs`, () => ports !== undefined, 100);
    if (ports === undefined) throw new Error(`${name} does not run`);
    return ports;
  }

  async member(id: string): Promise<Member> {
    const member = new Member(this, await this.process(id), id);
    await member.join();
    return member;
  }

  async find({ transport }: InjectableIoPorts): Promise<string> {
    const request = { group: 'billing' };
    for (let attempt = 0; attempt < 1000; attempt++) {
      const address = this.cluster.addresses[attempt % 3] ?? '';
      const channel = transport.dial(address);
      try {
        return (await channel.call(GroupsService.findCoordinator, request, CALL)).address;
      } catch {
        await this.world.sleep(20);
      }
    }
    throw new Error('no coordinator');
  }

  async untilShared(...members: readonly Member[]): Promise<number> {
    const startMs = this.world.nowMs;
    const share = 6 / members.length;
    await this.world.until(
      `${members.length} members share the partitions`,
      () => members.every(({ partitions }) => partitions === share),
      2 * SESSION_MS,
      () => JSON.stringify(members.map(({ id, epoch, partitions }) => [id, epoch, partitions])),
    );
    return this.world.nowMs - startMs;
  }
}

const running = (scenario: (world: MemberWorld) => Promise<void>): Promise<void> => {
  const world = new MemberWorld();
  return world.world.run(async () => {
    await world.start();
    await scenario(world);
  });
};

test('a member whose process is killed is replaced after the grace', () =>
  running(async (world) => {
    const [a, b] = [await world.member('a'), await world.member('b')];
    await world.untilShared(a, b);
    await world.world.process('b').kill({ unsynced: 'keep' });
    const tookMs = await world.untilShared(a);
    expect(tookMs).toBeGreaterThan(GRACE_MS - 100);
    expect(tookMs).toBeLessThan(GRACE_MS + 1500);
  }));

test.each([0, 1000])(
  'a killed member is replaced after the grace, also if the coordinator loads its state again %i ms later',
  (afterMs) =>
    running(async (world) => {
      const [a, b] = [await world.member('a'), await world.member('b')];
      await world.untilShared(a, b);
      const coordinator = await world.find(await world.process('asker'));
      const { disk } = world.cluster.process(world.cluster.addresses.indexOf(coordinator));
      const path = /__consumer_offsets/;
      const fail = async (): Promise<void> => {
        disk.fail({ operation: 'write', path, code: 'FULL', times: 1 });
        const offsets = [committedOffset({ topic: 'orders', partition: 0, offset: 1 })];
        const value = commitOffsetsRequest({ memberEpoch: a.epoch, offsets });
        expect((await a.ask({ case: 'commit', value })).error).not.toBe(0);
      };
      if (afterMs === 0) await fail();
      await world.world.process('b').kill({ unsynced: 'keep' });
      await world.world.sleep(afterMs);
      if (afterMs > 0) await fail();
      expect(await world.untilShared(a)).toBeLessThan(GRACE_MS + 2000);
    }),
);

test('a frozen member keeps its partitions for the session timeout', () =>
  running(async (world) => {
    const [a, b] = [await world.member('a'), await world.member('b')];
    await world.untilShared(a, b);
    world.world.process('b').pause();
    const tookMs = await world.untilShared(a);
    expect(tookMs).toBeGreaterThan(SESSION_MS - 1500);
    expect(tookMs).toBeLessThan(SESSION_MS + 1500);
  }));

test('members keep their partitions when the coordinator stops, and are told to look for the next', () =>
  running(async (world) => {
    const [a, b] = [await world.member('a'), await world.member('b')];
    await world.untilShared(a, b);
    const epochs = [a.epoch, b.epoch];
    const coordinator = await world.find(await world.process('asker'));
    await world.cluster.stop(world.cluster.addresses.indexOf(coordinator));
    await world.world.until(
      'both streams end',
      () => a.end !== undefined && b.end !== undefined,
      5000,
    );
    expect(a.end).toMatchObject({ code: 'NOT_COORDINATOR' });
    await world.world.sleep(2 * GRACE_MS);
    a.end = undefined;
    await a.join();
    expect([a.epoch, a.partitions]).toEqual([epochs[0], 3]);
  }));

test('a member that returns in time keeps its partitions, and hears of new assignments at once', () =>
  running(async (world) => {
    const a = await world.member('a');
    await world.untilShared(a);
    a.reset();
    await world.world.until('the stream ends', () => a.end !== undefined, 1000);
    await world.world.sleep(GRACE_MS / 2);
    a.end = undefined;
    await a.join();
    await world.world.sleep(2 * GRACE_MS);
    expect([a.epoch, a.partitions]).toEqual([1, 6]);
    // A client without the right on the group does not take the place of its stream.
    const answers: MemberResponse[] = [];
    const coordinator = await world.find(await world.process('asker'));
    const events = {
      onMessage: (answer: MemberResponse) => answers.push(answer),
      onEnd: () => undefined,
    };
    const value = groupHeartbeat({ group: 'billing', memberId: 'a', memberEpoch: 1 });
    (await world.process('stranger')).transport
      .dial(coordinator)
      .open(GroupsService.member, events)
      .send(memberRequest({ correlationId: 1, request: { case: 'heartbeat', value } }));
    await world.world.sleep(100);
    const b = await world.member('b');
    await world.untilShared(a, b);
    expect(answers).toMatchObject([{ error: ERROR_CODE_TABLE.GROUP_AUTHORIZATION_FAILED.number }]);
    expect(a.notices).toBeGreaterThan(0);
  }));

test('a renewal counts only for settled members on its connection', () =>
  running(async (world) => {
    const [a, b] = [await world.member('a'), await world.member('b')];
    await world.untilShared(a, b);
    const own = { group: 'billing', memberId: 'a', memberEpoch: a.epoch };
    const members = [
      { ...own, memberEpoch: 77 },
      own,
      { ...own, memberId: 'b' },
      { ...own, group: '' },
    ];
    const { renewal } = await a.ask({ case: 'renewal', value: { members } });
    expect(renewal?.members.map(({ memberEpoch }) => memberEpoch)).toEqual([0, a.epoch, 0, 0]);
    const many = { members: Array.from({ length: 501 }, () => own) };
    expect((await a.ask({ case: 'renewal', value: many })).message).toContain('at most 500');
  }));

test('bad requests are refused, and the stream goes on', () =>
  running(async (world) => {
    const a = await world.member('a');
    const offsets = [committedOffset({ topic: 'orders', partition: 0, offset: 1 })];
    const stale = commitOffsetsRequest({ memberEpoch: 77, offsets });
    expect((await a.ask({ case: 'commit', value: stale })).error).not.toBe(0);
    const other = groupHeartbeat({ group: 'shipping', memberId: 'a' });
    expect((await a.ask({ case: 'heartbeat', value: other })).message).toContain(
      'this stream belongs to member "a" of group "billing"',
    );
    expect((await a.ask({ case: undefined })).message).toContain(
      'neither a heartbeat nor a commit',
    );
    expect(await a.heartbeat()).toMatchObject({ error: 0 });
  }));
