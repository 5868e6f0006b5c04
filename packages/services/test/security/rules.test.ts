/** What Relevo adds to Kafka's ACLs and quotas. The differential test compares the rest with Kafka. */
import { ApiError } from '@relevo/base/errors';
import { StateMemoryBudgets } from '@relevo/base/state-budgets';
import { EMPTY_IMAGE } from '@relevo/controller/image';
import { replayMetadataRecords } from '@relevo/controller/replay';
import { CryptoRandom, NodeTimers, SystemClock } from '@relevo/runtime/clock';
import { PromMetrics } from '@relevo/runtime/metrics';
import { ACL_ACTIONS_BY_OPERATION } from '#compiled/core/operations';
import { AclAuthorizer } from '#compiled/security/acl-authorizer';
import { AuditLog } from '#compiled/security/audit';
import { logOutRecords } from '#compiled/security/log-outs';
import { ClientQuotas } from '#compiled/security/quotas';
import {
  buildAclMetadataRecord,
  roleMemberRecord,
  buildQuotaMetadataRecord,
} from '#compiled/security/security-records';
import { expect, test } from 'vitest';

const RATE = 'producer_byte_rate';
const callerOf = (name: string, clientId = 'app') => ({
  principal: { kind: 'user', name },
  host: '10.0.0.7',
  clientId,
  protocol: 'grpc',
});
const imageOf = (records) =>
  replayMetadataRecords(EMPTY_IMAGE, records, { index: 1, term: 1 }).image;
const rule = (principal: string, name: string, more = {}) =>
  buildAclMetadataRecord(
    {
      principal,
      name,
      host: '*',
      action: 'read',
      type: 'topic',
      prefixed: false,
      deny: false,
      ...more,
    },
    false,
  );

function readers(topic: string, ...records) {
  const authorizer = new AclAuthorizer(
    { 'super.users': 'Role:root', 'allow.everyone.if.no.acl.found': true },
    () => imageOf(records),
  );
  return ['anna', 'ben', 'root'].filter((user) =>
    authorizer.allows(callerOf(user), 'read', 'topic', topic),
  );
}

test('a role allows, denies and makes super users', () => {
  const [staff, root] = ['staff', 'root'].map((role) =>
    roleMemberRecord({ role, user: 'anna' }, false),
  );
  const denied = [
    rule('User:*', 'orders'),
    rule('Role:staff', 'ord', { prefixed: true, deny: true }),
  ];
  expect(readers('orders', staff, rule('Role:staff', 'orders'))).toEqual(['anna']);
  expect(readers('orders', staff, ...denied)).toEqual(['ben', 'root']);
  expect(readers('orders', root, rule('User:*', '*', { deny: true }))).toEqual(['anna']);
});

test("a right on a topic opens its subjects only in the topic's context", () => {
  const config = new Map([['confluent.schema.validation.context.name', '.prod']]);
  const authorizer = new AclAuthorizer({ 'super.users': '' }, () => ({
    ...imageOf([rule('User:anna', '*')]),
    topicsByName: new Map([['orders', { config }]]),
  }));
  const readable = [':.prod:orders-value', ':.eu:orders-value', ':.prod:bills-value'].filter(
    (subject) => authorizer.allows(callerOf('anna'), 'read', 'subject', subject),
  );
  expect(readable).toEqual([':.prod:orders-value']);
});

test('only a rule that names the audit log opens it', () => {
  expect(readers('__relevo_audit')).toEqual([]);
  expect(
    readers(
      '__relevo_audit',
      rule('User:*', '*'),
      rule('User:anna', '_', { prefixed: true }),
      rule('User:ben', '__relevo_audit'),
    ),
  ).toEqual(['ben']);
});

function quotasWith(records, clock = { monotonicMs: () => 0 }) {
  const image = imageOf(records);
  return new ClientQuotas({
    stateBudgets: new StateMemoryBudgets(100_000),
    image: () => image,
    clock,
    metrics: new PromMetrics(),
  });
}

test("the first quota in Kafka's order counts", () => {
  const entities = ['anna', '', undefined].flatMap((user) =>
    ['app', '', undefined].map((clientId) => ({ user, clientId })),
  );
  const records = entities
    .slice(0, -1)
    .map((entity, at) => buildQuotaMetadataRecord(entity, RATE, String(at + 1)));
  expect(
    entities.map((_, at) => quotasWith(records.slice(at)).rateOf(callerOf('anna'), RATE)),
  ).toEqual([1, 2, 3, 4, 5, 6, 7, 8, undefined]);
});

test('a user gets its rate under any number of client ids, and a default is not shared', () => {
  let [nowMs, sent] = [0, 0];
  const quotas = quotasWith([buildQuotaMetadataRecord({ user: '' }, RATE, '1000')], {
    monotonicMs: () => nowMs,
  });
  for (; nowMs < 100_000; sent += 100)
    nowMs += Math.max(10, quotas.charge(callerOf('anna', `${sent}`), RATE, 100));
  expect(sent).toBe(101_000);
  expect(quotas.charge(callerOf('ben'), RATE, 1000)).toBe(0);
});

test('a small heap forgets the debts of the least recently active clients', () => {
  const quotas = quotasWith([buildQuotaMetadataRecord({ user: '' }, RATE, '1000')]);
  for (let user = 0; user < 100; user++) quotas.charge(callerOf(`u${user}`), RATE, 2000);
  expect(['u99', 'u0'].map((user) => quotas.delayMs(callerOf(user), RATE))).toEqual([1000, 0]);
});

function newAudit() {
  const events = [];
  const ports = { clock: new SystemClock(), timers: new NodeTimers(), random: new CryptoRandom() };
  return {
    events,
    audit: new AuditLog(1, { ...ports, isOn: () => true, write: (event) => events.push(event) }),
  };
}

test('a flood of denials is counted in a few events, and hides no other user', () => {
  const { audit, events } = newAudit();
  for (let count = 0; count < 10_000; count++)
    audit.record('denied', callerOf('anna'), { right: { name: `t${count % 1000}` } });
  audit.record('denied', callerOf('ben'), { right: { name: 'salaries' } });
  expect(events.at(-1)).toMatchObject({ user: 'ben', right: { name: 'salaries' } });
  audit.flush();
  expect(events).toHaveLength(102);
  expect(events.reduce((sum, { count }) => sum + count, 0)).toBe(10_001);
});

test('a refused change of settings is recorded without its values', async () => {
  const { audit, events } = newAudit();
  const outcome = Promise.reject(new ApiError('INVALID_CONFIG', 'hunter2 is invalid'));
  audit.change(
    callerOf('anna'),
    'alterBrokerSettings',
    { set: new Map([['ssl.key.password', 'hunter2']]) },
    outcome,
  );
  await Promise.allSettled([outcome]);
  expect(events).toMatchObject([
    { details: { set: ['ssl.key.password'] }, error: 'INVALID_CONFIG' },
  ]);
});

// `test/interop/acl-rules.long.test.ts` compares more subnets with a real Kafka.
test.each([
  ['10.0.0.0/8', ['10.0.0.0', '10.255.255.255']],
  ['010.0.0.1/31', ['10.0.0.0']],
  ['0.0.0.0/0', ['10.0.0.0', '10.255.255.255', '11.0.0.0']],
  ['::/0', ['fd00::1', 'fe80::1%eth0']],
  ['FE80::/10', ['fe80::1%eth0']],
  ['fe80::1%eth0', ['fe80::1%eth0']],
])('a rule for the host %s matches %j', (host, matched) => {
  const image = imageOf([rule('User:anna', 'orders', { host })]);
  const authorizer = new AclAuthorizer({ 'super.users': '' }, () => image);
  const hosts = ['10.0.0.0', '10.255.255.255', '11.0.0.0', 'fd00::1', 'fe80::1%eth0', ''];
  const allows = (from: string) =>
    authorizer.allows({ ...callerOf('anna'), host: from }, 'read', 'topic', 'orders');
  expect(hosts.filter(allows)).toEqual(matched);
});

test('each right that an operation needs can be denied', () => {
  for (const rights of Object.values(ACL_ACTIONS_BY_OPERATION))
    for (const [type, action] of Object.entries(rights))
      expect(rule('User:anna', 'kafka-cluster', { type, action, deny: true }).deny).toBe(true);
});

test('a log-out forgets only tokens that have long expired, and one user cannot fill the list', () => {
  const nowMs = 1e12;
  const ended = (id: string, expiresMs: number) => ({
    kind: 'endedSession',
    removed: false,
    id,
    user: 'anna',
    expiresMs,
  });
  const logOut = (name: string, earlier) =>
    logOutRecords(
      imageOf(earlier),
      { ...callerOf(name), tokenId: 'new', expiresMs: nowMs + 0.5 },
      { wallMs: () => nowMs },
    );
  expect(logOut('anna', [ended('old', nowMs - 7_200_000), ended('recent', nowMs - 1)])).toEqual([
    { ...ended('old', nowMs - 7_200_000), removed: true },
    ended('new', nowMs + 1),
  ]);
  const many = Array.from({ length: 5_000 }, (_, at) => ended(String(at), nowMs));
  expect(() => logOut('anna', many)).toThrow('too many');
  expect(logOut('ben', many)).toHaveLength(1);
});
