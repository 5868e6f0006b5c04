import { EMPTY_IMAGE } from '@relevo/controller/image';
import { replayMetadataRecords } from '@relevo/controller/replay';
import {
  aclFromKafkaBinding,
  kafkaAclBindingOf,
  matchesAclFilter,
} from '@relevo/kafka-protocol/acl-bindings';
import { AccessControl } from '@relevo/services/core/access';
import { AclAuthorizer } from '@relevo/services/security/acl-authorizer';
import { buildAclMetadataRecord } from '@relevo/services/security/security-records';
import { MqttAuthorizer } from '#compiled/services/rights';
import { expect, test } from 'vitest';

/** `!` denies, and `@` names a topic. */
function rule(text: string, more = {}) {
  const [, deny, isTopic, name] = /^(!?)(@?)(.*)$/.exec(text);
  const type = isTopic ? 'topic' : 'mqttTopic';
  return buildAclMetadataRecord(
    {
      principal: 'User:*',
      host: '*',
      action: 'all',
      prefixed: false,
      deny: deny !== '',
      type,
      name,
      ...more,
    },
    false,
  );
}

function under(
  rules: string,
  { isOpen = false, user = 'anna', clientId = 'pump', more = {} } = {},
) {
  const records = rules.split(' ').map((text) => rule(text, more));
  const { image } = replayMetadataRecords(EMPTY_IMAGE, records, { index: 1, term: 1 });
  const config = { 'super.users': 'User:root', 'allow.everyone.if.no.acl.found': isOpen };
  const access = new AccessControl(new AclAuthorizer(config, () => image));
  const rights = new MqttAuthorizer({ access });
  const caller = { principal: { kind: 'user', name: user }, clientId, host: '10.0.0.7' };
  return {
    receives: (name: string) => rights.mayReceive(caller, name, 'mqtt'),
    publishes: (name: string) => !rights.publishRefusal(caller, name, 'mqtt'),
    subscribes: (filter: string) => !rights.subscribeRefusal(caller, filter, ['mqtt', 'other']),
    may: (operation, topic: string) => access.allows(caller, operation, 'topic', topic),
  };
}

const NAMES = ['a', 'a/anna', 'a/pump', 'b', '$c'];

test.each([
  ['a', 'a'],
  ['a/#', 'a a/anna a/pump'],
  ['a/{user}', 'a/anna'],
  ['+/{clientId}/#', 'a/pump'],
  ['# !a/+', 'a b'],
  ['* !a/#', 'b $c'],
  ['@mqtt !a/{user} !b', 'a a/pump $c'],
  ['* !@mqtt', ''],
  ['@other', ''],
])('the rules "%s" allow "%s"', (rules, allowed) => {
  expect(NAMES.filter(under(rules).receives).join(' ')).toBe(allowed);
  expect(NAMES.filter(under(rules).publishes).join(' ')).toBe(allowed);
});

test('a rule is only for its action and host, and not for super users', () => {
  const reader = under('a', { more: { action: 'read' } });
  expect([reader.receives('a'), reader.publishes('a')]).toEqual([true, false]);
  expect(under('a', { more: { host: '10.0.0.8' } }).receives('a')).toBe(false);
  expect(under('!*', { user: 'root' }).receives('a')).toBe(true);
});

test.each(['#', '+', '*', 'a/anna', '$c'])('the user or client id "%s" gains nothing', (odd) => {
  const who = { user: odd, clientId: odd };
  expect(NAMES.filter(under('{user} {clientId}', who).receives)).toEqual([]);
  expect(under('# !d/{clientId}/key', who).receives('d/a/anna/key')).toBe(false);
});

test.each([
  ['a/b', '# a/+'],
  ['a/b !a/#', ''],
  ['# !a/#', '# b'],
  ['@other !a/b', '# a/+ b'],
  ['# !@*', ''],
])('the rules "%s" refuse all subscriptions but "%s"', (rules, granted) => {
  expect(['#', 'a/+', 'b'].filter(under(rules).subscribes).join(' ')).toBe(granted);
});

test('allow.everyone.if.no.acl.found opens only what no rule of anybody names', () => {
  const options = { isOpen: true, more: { principal: 'User:ben' } };
  expect(NAMES.filter(under('@mqtt', options).receives)).toEqual([]);
  const { receives, subscribes } = under('a/{user} b', options);
  expect(NAMES.filter(receives)).toEqual(['a', '$c']);
  expect(['#', 'a/+', 'b'].filter(subscribes)).toEqual(['#']);
});

test('only a rule that names them opens the internal topics of MQTT', () => {
  const topic = '__relevo_mqtt_retained';
  expect(under('@*').may('fetch', topic)).toBe(false);
  expect(under('*', { isOpen: true }).may('fetch', topic)).toBe(false);
  expect(under('@*').may('describeTopic', topic)).toBe(true);
  expect(under(`@${topic}`).may('fetch', topic)).toBe(true);
});

test.each([
  ['a/#/b', 'not an MQTT filter'],
  ['a/*', 'end it with /#'],
  ['$share/g/a', 'without $share'],
  ...['a/%u', 'a/{clientid}', 'a/x-{user}', '${username}'].map((name) => [name, 'placeholder']),
])('the rule "%s" is refused', (name, why) => {
  expect(() => rule(name)).toThrow(why);
});

test("Kafka's protocol neither matches nor makes them", () => {
  const any = {
    resourceNameFilter: null,
    resourceTypeFilter: 1,
    patternTypeFilter: 1,
    operation: 1,
    permissionType: 1,
  };
  expect(['a', '@a'].filter((text) => matchesAclFilter(any, rule(text)))).toEqual(['@a']);
  expect(() =>
    aclFromKafkaBinding({ ...kafkaAclBindingOf(rule('a')), resourcePatternType: 3 }),
  ).toThrow('type of resource');
});
