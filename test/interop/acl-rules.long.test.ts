/** Subnets in ACLs (KIP-1276) beside a real Kafka, and the rules that only Kafka takes. */
import { kafkaAclBindingOf } from '@relevo/kafka-protocol/acl-bindings';
import { CreateAclsApi, CreateTopicsApi, MetadataApi } from '@relevo/kafka-protocol/gen/apis';
import {
  creatableTopic,
  createTopicsRequest,
} from '@relevo/kafka-protocol/gen/create-topics-request';
import { metadataRequest, metadataRequestTopic } from '@relevo/kafka-protocol/gen/metadata-request';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { installKafka } from '../bench/kafka.ts';
import { operate } from '../cluster/backup/operator.ts';
import { KafkaConnection } from '../lib/kafka-connection.ts';
import { freePorts } from '../lib/ports.ts';
import { storeDirectory } from '../lib/store-directory.ts';
import { until } from '../lib/wait.ts';

const OPEN = {
  'acl.mode': 'enforce',
  'allow.everyone.if.no.acl.found': true,
  'super.users': 'User:root',
};
const TOPIC_AUTHORIZATION_FAILED = 29;
const CLIENTS = ['127.0.0.1', '127.0.0.2', '127.0.1.0', '127.0.1.255', '127.200.0.9', '::1'];
const SUBNETS = `
  127.0.0.0/8 127.9.9.9/8 127.0.0.1/32 127.0.0.0/31 127.0.0.2/31 127.0.1.0/24 127.128.0.0/9 0.0.0.0/0
  0.0.0.0/1 128.0.0.0/1 10.0.0.0/8 127.0.0.0/08 127.000.001.010/24 127.0.0.0/008 127.0.0.0/33 127.0.0.0/
  127.0.0/8 127.0.0.0/+8 127.0.0.0/-1 127.0.0.0/255.0.0.0 127.0.0.256/8 /8 */8 127.0.0.0/8/8
  ::/0 ::1/128 ::/127 ::/128 ::2/127 ::/64 ::5/120 0:0:0:0:0:0:0:1/128 00000::1/128 [::1]/128 FD00::/8
  fe80::%1/10 ::1/+128 ::1/0128 ::1/129 ::1/ ::1/128/1 :::/0 ::127.0.0.0/104 ::ffff:127.0.0.0/104
  ::ffff:0:0/96 ::ffff:7f00:0/8`.match(/\S+/g);

const [kafkaPort, ...relevoPorts] = await freePorts(3);
const kafka = installKafka(
  [
    'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer',
    'allow.everyone.if.no.acl.found=true',
    'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SIX:PLAINTEXT',
  ],
  { isQuick: true },
);
beforeAll(() => kafka?.start(1, { listeners: [`SIX://[::1]:${kafkaPort}`] }), 240_000);
afterAll(() => kafka?.stop());

async function connect(address: string, localAddress?: string) {
  const connection = await KafkaConnection.open(address, undefined, { localAddress });
  onTestFinished(() => connection.close());
  return connection;
}

/** Returns the error code of each rule. */
async function add(connection: KafkaConnection, ...rules) {
  const creations = rules
    .map((rule) =>
      kafkaAclBindingOf({ principal: 'User:*', host: '*', action: 'all', type: 'topic', ...rule }),
    )
    .map((one) => ({ ...one, resourcePatternType: one.patternType }));
  const { results } = await connection.call(CreateAclsApi, { creations });
  return results.map(({ errorCode }) => errorCode);
}

/** For each subnet: the codes of its rules, whom it lets in as a grant, and whom it keeps out as a denial. */
async function answersOf(ipv4: string, ipv6Port: number) {
  const admin = await connect(ipv4);
  const clients = await Promise.all(
    CLIENTS.map((host) => connect(host === '::1' ? `::1:${ipv6Port}` : ipv4, host)),
  );
  const refused = async (name: string) => {
    const topics = [metadataRequestTopic({ name })];
    const request = metadataRequest({ topics, allowAutoTopicCreation: false });
    const answers = await Promise.all(clients.map((one) => one.call(MetadataApi, request, 12)));
    return CLIENTS.filter(
      (_, at) => answers[at].topics[0].errorCode === TOPIC_AUTHORIZATION_FAILED,
    );
  };
  const codes = [];
  for (const [at, host] of SUBNETS.entries()) {
    await add(admin, { name: `granted-${at}`, principal: 'User:other' }, { name: `denied-${at}` });
    codes.push(
      await add(admin, { name: `granted-${at}`, host }, { name: `denied-${at}`, host, deny: true }),
    );
  }
  await add(admin, { name: 'last', deny: true });
  await until('the last rule', async () => (await refused('last')).length > 0);
  const answers = {};
  for (const [at, subnet] of SUBNETS.entries()) {
    const others = await refused(`granted-${at}`);
    const granted = CLIENTS.filter((host) => !others.includes(host));
    const denied = await refused(`denied-${at}`);
    answers[subnet] = `${codes[at].join()}; in: ${granted.join()}; out: ${denied.join()}`;
  }
  return answers;
}

test.skipIf(!kafka)('subnets are taken, refused and matched as by Kafka', async () => {
  const [four, six] = relevoPorts;
  await operate('', {
    settings: { ...OPEN, 'listener.kafka': `FOUR://127.0.0.1:${four},SIX://[::1]:${six}` },
  });
  const ofKafka = await answersOf(kafka.bootstrap, kafkaPort);
  expect(ofKafka).toMatchObject({
    '127.0.0.0/31': '0,0; in: 127.0.0.1; out: 127.0.0.1',
    '::/0': '0,0; in: ::1; out: ::1',
    '::1/129': '42,42; in: ; out: ',
  });
  expect(await answersOf(`127.0.0.1:${four}`, six)).toEqual(ofKafka);
});

test.skipIf(!kafka)(
  'a mirror, a restore and doctor report stored rules that never match, and these can be removed',
  async () => {
    const there = await connect(kafka.bootstrap);
    const topics = [creatableTopic({ name: 'public', numPartitions: 1, replicationFactor: 1 })];
    await there.call(CreateTopicsApi, createTopicsRequest({ topics }));
    const codes = await add(
      there,
      { name: 'public' },
      { name: 'public', principal: 'User:ops ', deny: true },
      { name: 'public', principal: 'User:ops\t', deny: true },
      { name: 'public', principal: 'User:ann', host: 'office', deny: true },
      { name: 'public', principal: 'User:ann', host: '10.0.0.0/8', deny: true },
      { name: 'pub*', principal: 'User:ann', deny: true },
    );
    expect(codes).toEqual([0, 0, 0, 0, 0, 0]);
    const store = storeDirectory();
    const settings = { ...OPEN, 'super.users': 'User:ANONYMOUS' };
    const [old, fresh] = await Promise.all([0, 1].map(() => operate(store, { settings })));
    const report = await old.ok(
      `mirror create old --from ${kafka.bootstrap} --topics public --acls`,
    );
    for (const part of ['"User:ops "', String.raw`"User:ops\\t"`, '"office"', String.raw`"pub\*"`])
      expect(report).toMatch(new RegExp(`never match.*${part}`));
    const hosts = async (site) =>
      (await site.json('acl list')).rules.map(({ principal, host }) => `${principal}@${host}`);
    const copied = ['User:*@*', 'User:ann@10.0.0.0/8', 'User:ann@office', 'User:ops @*'];
    await expect.poll(() => hosts(old), { timeout: 30_000 }).toEqual(copied);

    await old.ok('backup create');
    expect(await fresh.ok('backup restore latest --execute')).toMatch(/"User:ops ".*never match/);
    expect(await hosts(fresh)).toEqual(copied);

    const findings = (await fresh.run(['doctor', '--json'])).stdout;
    const commands = JSON.parse(findings)
      .checks.filter(({ found }) => found?.includes('never match'))
      .map(({ change }) => /relevo (acl revoke .*)$/.exec(change)[1]);
    expect(commands).toHaveLength(2);
    for (const command of commands) {
      const words = command.match(/'[^']*'|\S+/g).map((word) => word.replaceAll("'", ''));
      expect(await fresh.run(words)).toMatchObject({ exitCode: 0 });
    }
    expect(await hosts(fresh)).toEqual(copied.slice(0, 2));
  },
);
