/** `kafka-acls` and `kafka-configs` manage the users, rights and quotas of a secure broker. */
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { LONG_TIMEOUTS, TestCluster } from '../lib/cluster.ts';
import { ADMIN, secureFiles } from '../lib/secure-files.ts';
import { runTool, startTools } from './kafka-tools.ts';
import { javaSettings } from './logins.ts';

const files = await secureFiles();
/** Or why there is none. */
const java = await startTools();
let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.start({
    brokers: 1,
    settings: {
      ...LONG_TIMEOUTS,
      ...files.settings,
      'group.initial.rebalance.delay.ms': 0,
      'default.replication.factor': 1,
      'min.insync.replicas': 1,
    },
  });
});
beforeEach(({ skip }) => {
  if (typeof java === 'string') skip(java);
});
afterAll(async () => {
  if (typeof java !== 'string') java.signal('SIGKILL');
  await cluster?.destroy();
});

/** Returns what the tool has printed. It must succeed for the admin. */
async function run(tool: string, args: string, user = ADMIN, input = ''): Promise<string> {
  if (typeof java === 'string') throw new Error(java);
  const settings = Object.entries(
    javaSettings({ mechanism: 'SCRAM-SHA-512', ...user, ...files.tls }),
  );
  const file = files.write(
    'client.properties',
    settings.map(([name, value = '']) => `${name}=${value.replaceAll('\n', '\\n')}\n`).join(''),
  );
  const all = ['--bootstrap-server', cluster.kafka, '--command-config', file, ...args.split(' ')];
  const { code, printed } = await runTool(java, tool, all, input);
  if (user === ADMIN) expect(code, printed).toBe(0);
  return printed;
}

const configs = (args: string): Promise<string> => run('ConfigCommand', args);
const acls = (args: string): Promise<string> => run('AclCommand', args);

test('kafka-configs sets, shows and deletes passwords', async () => {
  const ann = { username: 'ann', password: 'a-secret' };
  await configs('--alter --user ann --add-config SCRAM-SHA-256=[iterations=8192,password=other]');
  await configs(`--alter --user ann --add-config SCRAM-SHA-512=[password=${ann.password}]`);
  expect(await configs('--describe --entity-type users')).toMatch(
    /'ann' are SCRAM-SHA-256=iterations=8192, SCRAM-SHA-512=iterations=4096/,
  );
  expect(await run('AclCommand', '--list', ann)).toContain('ClusterAuthorizationException');
  await configs('--alter --user ann --delete-config SCRAM-SHA-512');
  expect(await configs('--describe --user ann')).not.toContain('SCRAM-SHA-512');
  expect(await run('AclCommand', '--list', ann)).toContain('SaslAuthenticationException');
});

test.each([
  ['--user carl', 'producer_byte_rate'],
  ['--user-defaults', 'consumer_byte_rate'],
  ['--user carl --client importer', 'controller_mutation_rate'],
  ['--client-defaults', 'request_percentage'],
  ['--ip 192.0.2.7', 'connection_creation_rate'],
  ['--ip-defaults', 'connection_creation_rate'],
])('kafka-configs %s sets, shows and deletes %s', async (entity, quota) => {
  await configs(`--alter ${entity} --add-config ${quota}=5000`);
  expect(await configs(`--describe ${entity}`)).toContain(`${quota}=5000.0`);
  await configs(`--alter ${entity} --delete-config ${quota}`);
  expect(await configs(`--describe ${entity}`)).not.toContain(quota);
});

test('kafka-acls allows, lists, denies and removes', async () => {
  const bob = { username: 'bob', password: 'secret' };
  const topics = (): Promise<string> => run('TopicCommand', '--list', bob);
  const producer =
    '--allow-principal User:bob --producer --topic ord --resource-pattern-type prefixed';
  const denial = '--deny-principal User:* --deny-host 127.0.0.1 --operation All --topic orders';
  await configs('--alter --user bob --add-config SCRAM-SHA-512=[password=secret]');
  await acls(`--add ${producer}`);
  await acls('--add --allow-principal User:bob --consumer --topic orders --group billing');
  await run('ConsoleProducer', '--topic orders', bob, 'paid\n');
  expect(
    await run(
      'consumer.ConsoleConsumer',
      '--topic orders --group billing --from-beginning --max-messages 1 --timeout-ms 30000',
      bob,
    ),
  ).toContain('paid');
  const listed = await acls('--list --topic orders --resource-pattern-type match');
  expect(listed).toContain('name=ord, patternType=PREFIXED');
  expect(listed).toContain('(principal=User:bob, host=*, operation=READ, permissionType=ALLOW)');
  await acls(`--add ${denial}`);
  expect(await topics()).not.toContain('orders');
  await acls(`--remove --force ${denial}`);
  expect(await topics()).toContain('orders');
  await acls(`--remove --force ${producer}`);
  await acls('--remove --force --topic orders --group billing');
  expect(await acls('--list')).not.toContain('bob');
});
