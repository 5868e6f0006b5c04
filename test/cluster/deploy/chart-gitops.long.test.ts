/**
 * The chart as Flux and Argo CD render it. Neither runs here: each test checks the output of the
 * real helm for a mistake that the users of other charts have reported.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { parseAllDocuments } from 'yaml';
import { fromConda, required } from '../../interop/install.ts';
import { ROOT } from '../../lib/paths.ts';
import { freePorts } from '../../lib/ports.ts';
import { serve } from '../connect/by-hand.ts';

const [HELM] = required('helm', fromConda('kubernetes-helm', 'bin/helm'));
const CHART = join(ROOT, 'deploy/kubernetes/relevo');
const ON = { enabled: true };
const ALL_PARTS = {
  scaleDownFrom: 4,
  tls: { secret: 'tls' },
  auth: { adminSecret: 'admin' },
  external: { ...ON, host: 'example.org' },
  mqtt: ON,
  zones: { rackFrom: 'node' },
  workers: { shop: { pipelines: 'name: a' } },
  metrics: { serviceMonitor: ON, prometheusRule: ON, dashboards: ON },
};

/** Fails on a repeated key, as Flux's parser does. */
function render(values: object = ALL_PARTS, chart = CHART, kubeVersion = '1.34.1-eks-1') {
  const args = ['template', 'orders', chart, '-n', '2027', '--kube-version', kubeVersion, '-f-'];
  const input = JSON.stringify(values);
  const text = execFileSync(HELM, args, { input, encoding: 'utf8', stdio: 'pipe' });
  const documents = parseAllDocuments(text);
  expect(documents.flatMap(({ errors }) => errors.map(String))).toEqual([]);
  return documents.map((document) => document.toJS());
}

const usual = render();
const ofKind = (kind: string, all = usual) => all.filter((one) => one.kind === kind);
const podsOf = (all: typeof usual) => all.flatMap(({ spec }) => spec?.template ?? []);
const scaleDownPodOf = (all: typeof usual) =>
  all.find(({ metadata }) => metadata.name === 'orders-scale-down').spec.template;

function newFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), 'relevo-gitops-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

const NODE_PORTS = { ...ON, host: 'example.org' };
const BALANCED = { ...ON, type: 'LoadBalancer', host: 'b{id}.example.org' };
const { tls, auth } = ALL_PARTS;

test.for([
  { external: BALANCED },
  { external: NODE_PORTS },
  { external: BALANCED, tls, auth: null },
  { external: { ...BALANCED, sourceRanges: ['192.0.2.0/24', '0.0.0.0/0'] } },
  { external: { ...BALANCED, sourceRanges: ['::/0'] } },
  { external: BALANCED, tls, auth, settings: { 'security.transition': 'accept' } },
  {
    external: BALANCED,
    tls,
    auth,
    extraEnv: [{ name: 'RELEVO_SECURITY_TRANSITION', value: 'prefer' }],
  },
  { external: BALANCED, tls, settings: { 'ssl.client.auth': 'requested' } },
])('services that are open to everybody outside are refused: %j', (values) => {
  expect(() => render(values)).toThrow(/auth\.adminSecret.*external\.allowAnonymous=true/);
});

test.for([
  { external: BALANCED, tls, auth },
  { external: BALANCED, tls, settings: { 'ssl.client.auth': 'required' } },
  {
    external: NODE_PORTS,
    settings: { 'listener.security.protocol.map': 'inside:PLAINTEXT,outside:SASL_PLAINTEXT' },
  },
  { external: { ...BALANCED, sourceRanges: ['192.0.2.0/24'] } },
  { external: { ...BALANCED, allowAnonymous: true } },
  { external: { ...NODE_PORTS, allowAnonymous: true } },
])('services for outside that are closed, or meant to be open, are accepted: %j', (values) => {
  const services = ofKind('Service', render(values));
  expect(services.filter(({ metadata }) => metadata.name.includes('outside'))).toHaveLength(3);
});

test('the digest that Flux adds to the version breaks no label, and restarts no pod', () => {
  const chart = newFolder();
  cpSync(CHART, chart, { recursive: true });
  const file = join(chart, 'Chart.yaml');
  writeFileSync(file, readFileSync(file, 'utf8').replace(/^version: .*/m, '$&+4fda46fd8c4e'));
  const all = render(ALL_PARTS, chart);
  for (const value of all.flatMap(({ metadata }) => Object.values(metadata.labels)))
    expect(value).toMatch(/^[a-z\d]([\w.-]{0,61}[a-z\d])?$/i);
  expect(podsOf(all)).toEqual(podsOf(usual));
});

test('Argo CD skips the only object that differs between two renderings', () => {
  expect(render().filter((one, index) => !isDeepStrictEqual(one, usual[index]))).toMatchObject([
    { kind: 'Secret', metadata: { annotations: { 'argocd.argoproj.io/hook': 'Skip' } } },
  ]);
});

test("a label from the values replaces the chart's label of that name", () => {
  const labels = { 'app.kubernetes.io/version': 'mine' };
  const part = { ...ON, labels };
  const metrics = { serviceMonitor: part, prometheusRule: part, dashboards: part };
  const all = render({ podLabels: labels, metrics });
  for (const one of [...podsOf(ofKind('StatefulSet', all)), ...ofKind('ServiceMonitor', all)])
    expect(one.metadata.labels).toMatchObject({ ...labels, 'app.kubernetes.io/name': 'relevo' });
});

test('no variable stands twice, which server-side apply would refuse', () => {
  const env = ['RELEVO_BOOTSTRAP', 'RELEVO_CA', 'POD_NAME'].map((name) => ({ name, value: 'a' }));
  const all = render({ ...ALL_PARTS, extraEnv: env, workers: { shop: { pipelines: 'a', env } } });
  for (const kind of ['StatefulSet', 'Deployment']) {
    const [container] = podsOf(ofKind(kind, all))[0].spec.containers;
    expect(container.env.filter(({ name }) => env.some((one) => one.name === name))).toEqual(env);
  }
});

test("a worker's probes go by its answers, and pass for an image that opens no port", async () => {
  const [container] = podsOf(ofKind('Deployment'))[0].spec.containers;
  expect(container.command).toHaveLength(4);
  expect(container.env).toContainEqual({ name: 'RELEVO_CONNECT_HTTP', value: '9094' });
  const open = await serve(({ url }, answer) =>
    answer.writeHead(url === '/healthz' ? 200 : 503).end(),
  );
  const [closed] = await freePorts(1);
  const exitCode = async ({ exec }, port) => {
    const [, ...words] = exec.command.map((word) => word.replace('9094', port));
    return (await once(spawn(process.execPath, words), 'exit'))[0];
  };
  const codes = [open, closed].flatMap((port) =>
    [container.livenessProbe, container.readinessProbe].map((probe) => exitCode(probe, port)),
  );
  expect(await Promise.all(codes)).toEqual([0, 1, 0, 0]);
});

test('workers are scraped under a job that the alerts do not take for a cluster', () => {
  const { selector, podMetricsEndpoints } = ofKind('PodMonitor')[0].spec;
  const [{ metadata, spec }] = podsOf(ofKind('Deployment'));
  expect(metadata.labels).toMatchObject(selector.matchLabels);
  expect(spec.containers[0].ports).toMatchObject([{ name: podMetricsEndpoints[0].port }]);
  expect(podMetricsEndpoints[0].relabelings[0].replacement).toBe('connect/2027/orders');
});

test('objects name their namespace, because Kustomize does not add it', () => {
  const [{ subjects }] = ofKind('ClusterRoleBinding');
  const namespaced = usual.filter(({ kind }) => !kind.startsWith('Cluster'));
  for (const { name, namespace } of [...namespaced.map(({ metadata }) => metadata), ...subjects])
    expect(namespace, name).toBe('2027');
});

test("the ServiceMonitor finds its service after Argo CD has put the application's name on it", () => {
  const { labels } = usual.find(({ metadata }) => metadata.name === 'orders-brokers').metadata;
  const { matchLabels } = ofKind('ServiceMonitor')[0].spec.selector;
  expect({ ...labels, 'app.kubernetes.io/instance': 'application' }).toMatchObject(matchLabels);
  expect(Object.values(matchLabels)).toContain('orders');
});

test('lists have the defaults that the API server adds, and no field is null, or Argo CD would see a difference', () => {
  expect(JSON.stringify(usual)).not.toMatch(/[^\\]":null/);
  expect(ofKind('StatefulSet')[0].spec.volumeClaimTemplates).toMatchObject([
    { apiVersion: 'v1', kind: 'PersistentVolumeClaim' },
  ]);
  for (const rule of ofKind('ServiceMonitor')[0].spec.endpoints[0].relabelings)
    expect(rule).toHaveProperty('action');
});

test('the chart can be a conditional dependency of another', () => {
  const parent = newFolder();
  cpSync(CHART, join(parent, 'charts/relevo'), { recursive: true });
  const dependencies = [{ name: 'relevo', version: '*', condition: 'relevo.enabled' }];
  const chart = { apiVersion: 'v2', name: 'shop', version: '1.0.0', dependencies };
  writeFileSync(join(parent, 'Chart.yaml'), JSON.stringify(chart));
  expect(ofKind('StatefulSet', render({ relevo: ON }, parent))).toHaveLength(1);
});

test('Istio, which goes by appProtocol before the name, does not read TLS as gRPC', () => {
  const protocols = (all: typeof usual) => {
    const ports = ofKind('Service', all).flatMap(({ spec }) => spec.ports);
    return ports.map(({ appProtocol, name }) => appProtocol ?? name);
  };
  const settings = { 'listener.security.protocol.map': 'inside:SSL' };
  for (const all of [usual, render({ settings })]) expect(protocols(all)).not.toContain('grpc');
  expect(protocols(render({}))).toContain('grpc');
});

test('Istio does not read TLS as gRPC if a variable turns it on', () => {
  const protocolWith = (name: string) => {
    const all = render({ extraEnv: [{ name, value: 'inside:SSL' }] });
    return ofKind('Service', all).map(({ spec }) => spec.ports[0].appProtocol);
  };
  expect(protocolWith('RELEVO_LISTENER_SECURITY_PROTOCOL_MAP')).toEqual(['tcp', 'tcp']);
  expect(protocolWith('OTHER')).toEqual([undefined, undefined]);
});

test("Istio's sidecar ends with the Job that scales down, where Kubernetes can end it", () => {
  const annotations = { 'sidecar.istio.io/nativeSidecar': 'true' };
  expect(scaleDownPodOf(usual).metadata).toEqual({ annotations });
  expect(scaleDownPodOf(render(ALL_PARTS, CHART, '1.28.9')).metadata).toBeUndefined();
});

test('the values decide about the sidecar of the Job that scales down', () => {
  const labels = { 'sidecar.istio.io/inject': 'false' };
  const annotations = { 'sidecar.istio.io/nativeSidecar': 'false' };
  const scaleDownJob = { podLabels: labels, podAnnotations: annotations };
  const { metadata } = scaleDownPodOf(render({ scaleDownFrom: 4, scaleDownJob }));
  expect(metadata).toEqual({ labels, annotations });
});

test("the Job before Argo CD's first sync does not wait for Secrets that the sync creates", () => {
  const optionalOf = ({ spec }) => spec.volumes.flatMap(({ secret }) => secret?.optional ?? []);
  expect(optionalOf(scaleDownPodOf(usual))).toEqual([true, true]);
  expect(podsOf(usual).flatMap(optionalOf)).toHaveLength(2);
});

test('a new version of the chart changes no immutable field of the StatefulSet', () => {
  const folder = newFolder();
  const versions = ['--version', '9.0.0+4fda46fd8c4e', '--app-version', '9.0.0'];
  execFileSync(HELM, ['package', CHART, '-d', folder, ...versions]);
  const next = render(ALL_PARTS, join(folder, 'relevo-9.0.0+4fda46fd8c4e.tgz'));
  const [before, after] = ofKind('StatefulSet', [...usual, ...next]).map(({ spec }) => spec);
  expect({ ...after, template: before.template }).toEqual(before);
});
