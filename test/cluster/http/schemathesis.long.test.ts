/** Schemathesis makes valid and invalid requests from the OpenAPI document. It needs Python, and is installed on first use. */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { programFromPypi, required } from '../../interop/install.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { firstSeed } from '../../lib/history-seeds.ts';
import { API, clientOf } from '../../lib/http.ts';

const run = promisify(execFile);
const CHECKS = 'not_a_server_error,content_type_conformance,response_schema_conformance';

/** Random names alone would only get 404. Waits and topics stay small, and a stream never ends. */
const HOOKS = `
import re, zlib, schemathesis
@schemathesis.hook
def before_call(context, case, kwargs):
    is_known = case.method != "DELETE" and zlib.crc32(ascii([case.path_parameters, case.query, case.body]).encode()) % 4 > 0
    for part in (case.path_parameters, case.query, case.body):
        if not isinstance(part, dict): continue
        for name, known in (("topic", "orders"), ("group", "billing"), ("queue", "mailer")):
            if name in part and is_known: part[name] = known
        for name, most in (("waitMs", 60000), ("partitions", 100000)):
            if re.fullmatch("[0-9]+([.]0)?", str(part.get(name))) and 5 < float(part[name]) <= most: part[name] = 5
    if case.path.endswith("/events"): case.query = {**(case.query or {}), "partitions": 10**9}
`;

test('no request gets a 5xx, and every answer fits the document', async () => {
  const [program] = required('schemathesis', programFromPypi('st', 'schemathesis==4.32.5'));
  const cluster = await TestCluster.start({ settings: { ...API, ...LONG_TIMEOUTS } });
  onTestFinished(() => cluster.destroy());
  const api = clientOf(cluster);
  await api.ok('POST /v1/topics', { name: 'orders', partitions: 3 });
  await api.ok('POST /v1/topics/orders/records', {
    records: [0, 1, 2].map((n) => ({ partition: n, value: { n } })),
  });
  writeFileSync(join(cluster.directory, 'hooks.py'), HOOKS);
  const url = `http://${cluster.broker(1).httpAddress}/v1/openapi.json`;
  const options = [
    '--checks',
    CHECKS,
    '--phases',
    'coverage,fuzzing',
    '--seed',
    String(firstSeed()),
    '--max-examples',
    '5',
    '--request-timeout',
    '30',
    '--suppress-health-check',
    'all',
  ];
  const env = { ...process.env, SCHEMATHESIS_HOOKS: 'hooks', no_proxy: '*' };
  const { stdout, code = 0 } = await run(program, ['run', url, ...options], {
    cwd: cluster.directory,
    env,
    maxBuffer: 2 ** 26,
  }).catch((error) => error);
  console.log(stdout.slice(stdout.indexOf('SUMMARY')));
  expect(code, stdout).toBe(0);
  expect(stdout).toMatch(/Selected: (\d\d+)\/\1\s+Tested: \1/);
}, 900_000);
