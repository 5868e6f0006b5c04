/**
 * The chart through the life of a release, without Kubernetes. The real helm renders it, with a list
 * of objects in place of `lookup`, and its scripts run as processes with local paths and ports.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:https';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { METADATA_VERSION, SUPPORTED_FEATURES } from '@relevo/controller/cluster/features';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { fromConda, required } from '../../interop/install.ts';
import { CLI, ROOT } from '../../lib/paths.ts';
import { freePorts } from '../../lib/ports.ts';
import { printedIn } from '../../lib/printed.ts';
import { secureFiles } from '../../lib/secure-files.ts';
import { until } from '../../lib/wait.ts';

interface Resource {
  kind: string;
  metadata: { name: string; annotations?: Record<string, string> };
  data?: Record<string, string>;
  spec?: { template?: { spec: { containers: { command: string[] }[] } } };
}

const NEWEST = SUPPORTED_FEATURES.get(METADATA_VERSION)?.max;
const [HELM] = required('helm', fromConda('kubernetes-helm', 'bin/helm'));
const home = mkdtempSync(join(tmpdir(), 'relevo-chart-'));
afterAll(() => rmSync(home, { recursive: true, force: true }));
const chart = join(home, 'chart');
cpSync(join(ROOT, 'deploy/kubernetes/relevo'), chart, { recursive: true });
writeFileSync(
  join(chart, 'templates/_lookup.tpl'),
  `{{- define "relevo.lookup" -}}
  {{- (first .).Values.global | dig (printf "%s/%s" (index . 2) (last .)) dict | toJson -}}
  {{- end -}}`,
);
writeFileSync(join(home, 'relevo'), `#!/bin/sh\nexec node "${CLI}" "$@"`, { mode: 0o755 });

function render(values: object = {}, live: Pick<Resource, 'kind' | 'metadata'>[] = []): Resource[] {
  const global = Object.fromEntries(live.map((one) => [`${one.kind}/${one.metadata.name}`, one]));
  const args = ['template', 'orders', chart, '--kube-version', '1.35.0', '-f', '-'];
  const input = JSON.stringify({ ...values, global });
  const text = execFileSync(HELM, args, { input, encoding: 'utf8', stdio: 'pipe' });
  return parseAllDocuments(text).map((document) => document.toJS() as Resource);
}

const ofKind = (all: Resource[], kind: string) => all.filter((one) => one.kind === kind);
const podOf = (all: Resource[], kind = 'StatefulSet') => ofKind(all, kind)[0]?.spec?.template?.spec;
const hooksOf = (all: Resource[]) => ofKind(all, 'Job')[0]?.metadata.annotations?.['helm.sh/hook'];
const podsOf = (all: Resource[], down: number[] = []) =>
  [0, 1, 2].map((id) => ({
    kind: 'Pod',
    metadata: { name: `orders-${id}` },
    spec: podOf(all),
    status: { conditions: [{ type: 'Ready', status: down.includes(id) ? 'False' : 'True' }] },
  }));
const running = (all: Resource[], down: number[] = []) => [...all, ...podsOf(all, down)];
const fileOf = (all: Resource[], name: string) =>
  ofKind(all, 'ConfigMap').find(({ metadata }) =>
    JSON.stringify(podOf(all)).includes(metadata.name),
  )?.data?.[name] ?? '';

test('an upgrade is refused if it would stop a broker while another is down', () => {
  const first = render();
  expect(() => render({}, running(first, [0]))).toThrow(/not ready: orders-0.*forceRevision=1/);
  expect(() => render({}, [...first, ...podsOf(first).slice(2)])).toThrow('orders-0, orders-1');
  expect(() => render({ upgrade: { forceRevision: 7 } }, running(first, [1]))).toThrow('not ready');
  expect(podOf(render({ upgrade: { forceRevision: 1 } }, running(first, [0])))).toEqual(
    podOf(first),
  );
  for (const down of [[], [2], [0, 1, 2]])
    expect(podOf(render({ replicas: 4 }, running(first, down)))).toEqual(podOf(first));
});

test('settings stay unchanged for as long as a pod uses them', () => {
  const first = render();
  const [old] = ofKind(first, 'ConfigMap');
  const typo = render({ settings: { 'log.levl': 'warn' } }, running(first));
  const values = { settings: { 'log.level': 'warn' } };
  const repaired = render(values, [...typo, ...podsOf(first, [2])]);
  expect(fileOf(typo, 'relevo.yaml')).toContain('log.levl');
  expect(typo).toContainEqual(old);
  expect(repaired).toContainEqual(old);
  expect(ofKind(render(values, running(repaired)), 'ConfigMap')).toHaveLength(1);
});

test.each([
  ['s3://logs/orders', 'archive.s3.region', 'eks.amazonaws.com/role-arn'],
  ['azure://logs/orders', 'archive.azure.account', 'azure.workload.identity/client-id'],
])("the page's values for %s reach the brokers and their account", (store, setting, identity) => {
  const all = render(parse(printedIn('deploy/kubernetes/README.md', store)));
  expect(parse(fileOf(all, 'relevo.yaml'))).toMatchObject({
    'archive.store': store,
    [setting]: expect.any(String),
  });
  expect(ofKind(all, 'ServiceAccount')[0]?.metadata.annotations).toHaveProperty([identity]);
});

test('a large number in settings keeps its digits', () => {
  const all = render({ settings: { 'log.retention.ms': 86_400_000 } });
  expect(fileOf(all, 'relevo.yaml')).toContain('log.retention.ms: "86400000"');
});

test('a release of chart 0.2.0 keeps its level and gets no racks, until the operator says so', () => {
  const first = render();
  expect(JSON.stringify(first)).toContain(`"relevo/metadata-version":"${NEWEST}"`);
  expect(fileOf(first, 'relevo.yaml')).not.toContain('metadata.version.max');
  const released = first.map((one) => ({ ...one, metadata: { name: one.metadata.name } }));
  const upgraded = render({ upgrade: null, zones: null, workers: null }, running(released));
  expect(fileOf(upgraded, 'relevo.yaml')).toContain('metadata.version.max: 15');
  expect(fileOf(upgraded, 'start.sh')).not.toContain('RACK');
  expect(hooksOf(upgraded)).toBe('pre-rollback,pre-upgrade');
  expect(hooksOf(render({}, running(upgraded)))).toBe('pre-rollback');
  expect(podOf(render({}, ofKind(upgraded, 'Service')))).toEqual(podOf(upgraded));
  const values = { upgrade: { metadataVersion: NEWEST }, zones: { rackFrom: 'pod' } };
  expect(podOf(render({}, running(render(values, running(upgraded)))))).toEqual(podOf(first));
});

test('affinity and antiAffinity both apply', () => {
  const key = 'requiredDuringSchedulingIgnoredDuringExecution';
  const own = { topologyKey: 'own' };
  const nodeAffinity = { [key]: { nodeSelectorTerms: [] } };
  const affinity = { nodeAffinity, podAntiAffinity: { [key]: [own] } };
  expect(podOf(render({ affinity, antiAffinity: 'hard' }))).toMatchObject({
    affinity: {
      nodeAffinity,
      podAntiAffinity: { [key]: [own, { topologyKey: 'kubernetes.io/hostname' }] },
    },
  });
});

function shell(script: string, variables: Record<string, string>) {
  const env = { PATH: `${home}:${process.env['PATH']}`, HOME: home, ...variables };
  const child = spawn('sh', ['-ec', script], { env, cwd: home });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk) => (output += String(chunk)));
  const ended = once(child, 'close').then(() => ({ code: child.exitCode, output }));
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await ended;
  });
  return { child, ended, output: () => output };
}

test('the scripts start brokers in zones, check versions, and let a broker leave', async () => {
  const all = render({ replicas: 4, upgrade: { metadataVersion: NEWEST } });
  const ports = await freePorts(12);
  const port = (id: number, inPod: number) => String(ports[3 * id + inPod - 9092]);
  const start = (id: number) => {
    const root = join(home, `pod-${id}`);
    const local = (name: string) =>
      fileOf(all, name)
        .replaceAll(/orders-(\d)\.[\w.-]+:9093/g, (_, of) => `127.0.0.1:${port(Number(of), 9093)}`)
        .replaceAll(/\$HOSTNAME\.[\w.-]+|0\.0\.0\.0/g, '127.0.0.1')
        .replaceAll(/\b909[234]\b/g, (inPod) => port(id, Number(inPod)))
        .replaceAll(/\/(tmp|var\/lib|etc\/relevo(-secret)?)\//g, `${root}/`);
    mkdirSync(root, { recursive: true });
    writeFileSync(join(root, 'cluster'), 'a-secret-for-the-brokers-of-this-test-0123456789');
    writeFileSync(join(root, 'relevo.yaml'), local('relevo.yaml'));
    return shell(local('start.sh'), { HOSTNAME: `orders-${id}`, BROKER_ZONE: `zone-${id % 3}` });
  };
  const probe = async (id: number, path: string) =>
    (await fetch(`http://127.0.0.1:${port(id, 9094)}${path}`)).status;
  const run = (script = 'false') =>
    shell(script, { RELEVO_BOOTSTRAP: `127.0.0.1:${port(0, 9093)}` }).ended;
  const job = (values: object, name: string) => {
    const named = render(values).filter(({ metadata }) => metadata.name === `orders-${name}`);
    const script = podOf(named, 'Job')?.containers[0]?.command[2];
    return run(script?.replace(/orders-brokers[\w.]+/, '127.0.0.1'));
  };

  const brokers = [0, 1, 2, 3].map(start);
  for (const [id, { output }] of brokers.entries())
    await until('readiness', async () => (await probe(id, '/readyz')) === 200, { state: output });
  expect((await run('relevo cluster status')).output).toContain('zone-2');
  for (const [metadataVersion, code, words] of [
    [0, 0, `supports the cluster's metadata.version ${NEWEST}`],
    [22, 1, 'cannot go back to 22'],
    [20, 1, '--set upgrade.metadataVersion=22'],
    [999, 1, 'does not support metadata.version 999'],
  ] as const) {
    const result = await job({ upgrade: { metadataVersion } }, 'version');
    expect(result.output).toContain(words);
    expect(result.code).toBe(code);
  }
  const settings = { 'broker.rack': `Ann's "rack"`, 'log.retention.ms': 86_400_000 };
  expect(await job({ settings }, 'version')).toMatchObject({ code: 0 });
  expect(await job({ settings: { ...settings, 'log.level': 'loud' } }, 'version')).toEqual({
    code: 1,
    output: expect.stringMatching(/^log.level \("loud"\).*\nThis image does not accept/),
  });

  expect(await job({ scaleDownFrom: 4 }, 'scale-down')).toMatchObject({ code: 0 });
  await brokers[3]?.ended;
  const left = start(3);
  await until('liveness', async () => (await probe(3, '/healthz')) === 200, { state: left.output });
  expect(await probe(3, '/readyz?exclude=disk')).toBe(503);
  left.child.kill('SIGTERM');
  expect(await left.ended).toMatchObject({ code: 0 });
}, 120_000);

test("the init container writes its node's zone, or says why it cannot", async () => {
  const { settings, tls } = await secureFiles();
  const cert = readFileSync(settings['ssl.certificate.location']);
  const key = readFileSync(settings['ssl.key.location']);
  const [port] = await freePorts(1);
  const api = createServer({ cert, key }, ({ url, headers }, response) => {
    const labels = url === '/api/v1/nodes/a' ? { 'topology.kubernetes.io/zone': 'west' } : {};
    response.statusCode = headers.authorization === 'Bearer own' ? 200 : 401;
    response.end(JSON.stringify({ metadata: { labels } }));
  }).listen(port, '127.0.0.1');
  onTestFinished(() => void api.close());
  writeFileSync(join(home, 'ca.crt'), tls.ca);
  writeFileSync(join(home, 'token'), 'own');
  const script = readFileSync(join(chart, 'files/read-zone.sh'), 'utf8')
    .replace('kubernetes.default.svc', `127.0.0.1:${port}`)
    .replaceAll(/\/tmp|\/etc\/relevo-api/g, home);
  expect(await shell(script, { NODE_NAME: 'a' }).ended).toEqual({ code: 0, output: '' });
  expect(readFileSync(join(home, 'zone'), 'utf8')).toBe('west');
  expect((await shell(script, { NODE_NAME: 'b' }).ended).output).toContain('node b has no label');
});

test('an install waits for the pods of a deleted StatefulSet, but not for pods that it can adopt', () => {
  const first = render();
  const waitOf = (metadata: object, others: Resource[] = []) => {
    const all = render({}, [
      ...others,
      { kind: 'Pod', metadata: { name: 'orders-1', ...metadata } },
    ]);
    const jobs = all.filter((one) => hooksOf([one]) === 'pre-install');
    return podOf(jobs, 'Job')?.containers[0]?.command[2];
  };
  const owned = { ownerReferences: [{ kind: 'StatefulSet' }] };
  expect(waitOf(owned)).toBe('sleep 65');
  expect(waitOf({ ...owned, deletionGracePeriodSeconds: 20 })).toBe('sleep 25');
  expect(waitOf({})).toBeUndefined();
  expect(waitOf(owned, first)).toBeUndefined();
});

test("scaleDownFrom lets Argo CD's first sync pass, but no sync of a cluster that is down", async () => {
  const exitCodeIfDnsSays = async (error: object | null, live: Resource[] = []) => {
    const all = render({ scaleDownFrom: 4, upgrade: { checkVersion: false } }, live);
    const dns = join(home, 'dns.cjs');
    writeFileSync(dns, `require('dns').lookup = (_, done) => done(${JSON.stringify(error)})`);
    const script = `relevo() { false; }\n${podOf(all, 'Job')?.containers[0]?.command[2]}`;
    return (await shell(script, { NODE_OPTIONS: `--require ${dns}` }).ended).code;
  };
  expect(await exitCodeIfDnsSays({ code: 'ENOTFOUND' })).toBe(0);
  expect(await exitCodeIfDnsSays({ code: 'ENOTFOUND' }, running(render()))).toBe(1);
  expect(await exitCodeIfDnsSays({ code: 'EAI_AGAIN' })).toBe(1);
  expect(await exitCodeIfDnsSays(null)).toBe(1);
});
