/** A source that enforces ACLs, and a mirror whose user has just the rights that the manual lists. */
import { expect, test } from 'vitest';
import { numbers } from '../stages/archive-stage.ts';
import { publish, subscribe, visit } from '../stages/mirror-devices.ts';
import { mirrored } from '../stages/mirrors-stage.ts';

/** Those of docs/operating/mirrors.md, for a mirror that copies no ACLs. */
const USUAL = ['read topic t', 'describeConfigs topic t', 'describe group g', 'describe group q'];
/** docs/operating/failover.md adds these. */
const STATE_TOPICS = ['__consumer_offsets', '__transaction_state', '__share_group_state'];
const FOR_MOMENTS = STATE_TOPICS.map((name) => `read topic ${name}`);
const FOR_ONE_TEAM = 'clusterAction cluster kafka-cluster';
const FOR_MQTT = ['read topic __relevo_mqtt_sessions', 'read topic __relevo_mqtt_retained'];
const FOR_SWITCH = 'alterConfigs topic t';

const LOGIN = { mechanism: 'SCRAM-SHA-256', username: 'mirror', password: 'a long password' };
const MQTT = { 'listener.mqtt': 'PLAINTEXT://0.0.0.0:1883' };
/** The test's own clients need no login. */
const GUARDED = {
  ...MQTT,
  'listener.kafka': 'outside://{host}:9092',
  'listener.security.protocol.map': 'default:PLAINTEXT,outside:SASL_PLAINTEXT',
  'acl.mode': 'enforce',
  'super.users': 'User:ANONYMOUS',
};

function rule(text: string) {
  const [action, type, name] = text.split(' ');
  return { principal: 'User:mirror', host: '*', prefixed: false, deny: false, action, type, name };
}

/** Lets group `g` and queue `q` work for a while, and returns what each got. */
async function work({ relevo, world }) {
  const [group, queue] = [[], []];
  const into =
    (list) =>
    ({ value }) =>
      void list.push(Number(String(value)));
  const processor = relevo.processor({ group: 'g', topics: ['t'], from: 'earliest' });
  const worker = relevo.queue({ group: 'q', topics: ['t'] });
  const running = [processor.run({ handler: into(group) }), worker.run({ handler: into(queue) })];
  await world.sleep(8000);
  await Promise.all([processor.close(), worker.close(), ...running]);
  return { group, queue };
}

/** The group and the queue have done ten of fifteen records at the source. After `move`, they must get just the rest. */
const withRights = (rights: string[], move) =>
  mirrored(
    async (stage) => {
      const { source, target, mirrors } = stage;
      await source.admin.security.setPassword({ user: LOGIN.username, password: LOGIN.password });
      await source.admin.security.alterAcls({ add: rights.map(rule) });
      await source.create('t', {});
      await source.write('t', 0, 10);
      expect(await work(source)).toEqual({ group: numbers(0, 10), queue: numbers(0, 10) });
      await source.write('t', 10, 15);
      const definition = stage.definition();
      await mirrors.create('old', { ...definition, source: { ...definition.source, ...LOGIN } });
      await stage.untilMoment();
      expect((await mirrors.status('old')).problems).toEqual([]);
      await move(stage);
      await target.write('t', 15, 20);
      expect(await work(target)).toEqual({ group: numbers(10, 20), queue: numbers(10, 20) });
    },
    { source: GUARDED, target: MQTT },
  );

test('the usual rights allow a promotion, and a switch names the right that it lacks', () =>
  withRights(USUAL, async ({ mirrors }) => {
    await expect(mirrors.switch('old', { execute: true })).rejects.toThrow('AlterConfigs');
    await mirrors.promote('old', { execute: true });
  }));

test.each([
  ['alone', []],
  ['with the rights for moments', FOR_MOMENTS],
  ['with --mirror', [FOR_ONE_TEAM]],
])('AlterConfigs %s allows a switch, which aborts an open transaction', (_, more) =>
  withRights([...USUAL, FOR_SWITCH, ...more], async (stage) => {
    const end = await stage.openTransaction('t', 'open');
    await stage.mirrors.switch('old', { execute: true });
    expect(await end(true)).toBeInstanceOf(Error);
    await expect(stage.source.write('t', 0, 1)).rejects.toThrow('topic.frozen');
  }),
);

test("Read on the coordinators' topics makes a failover exact", () =>
  withRights([...USUAL, ...FOR_MOMENTS], async (stage) => {
    stage.separate();
    expect(await stage.mirrors.failover('old')).toMatchObject([
      { handover: { moment: { isExact: true } } },
    ]);
  }));

test('--mirror makes a failover exact, also for a queue that its user may see only later', () =>
  withRights([...USUAL.slice(0, -1), FOR_ONE_TEAM], async (stage) => {
    await stage.source.admin.security.alterAcls({ add: [rule('describe group q')] });
    await stage.untilMoment();
    stage.separate();
    expect(await stage.mirrors.failover('old')).toMatchObject([
      { handover: { moment: { isExact: true } } },
    ]);
  }));

test.each(STATE_TOPICS)('without Read on %s, the status warns of an inexact failover', (name) =>
  withRights([...USUAL, ...FOR_MOMENTS.filter((right) => !right.endsWith(name))], async (stage) => {
    expect((await stage.mirrors.status('old')).warnings).toContainEqual(
      expect.stringMatching(`lacks the right Read.*${name}`),
    );
    stage.separate();
    expect(await stage.mirrors.failover('old')).toMatchObject([
      { handover: { moment: { isExact: false } } },
    ]);
  }),
);

test("Read on MQTT's topics keeps sessions and retained messages", () =>
  withRights(
    [...USUAL, 'read topic mqtt', 'describeConfigs topic mqtt', ...FOR_MOMENTS, ...FOR_MQTT],
    async (stage) => {
      const { source, target } = stage;
      await visit(source, 'lamp', subscribe('door'));
      await visit(source, 'sensor', publish('open', { retain: true }));
      await stage.untilMoment();
      stage.separate();
      await stage.mirrors.failover('old');
      expect(await visit(target, 'lamp')).toEqual(['resumed', 'open']);
      expect(await visit(target, 'late', subscribe('door'))).toEqual(['new', 'suback', 'open']);
    },
  ));
