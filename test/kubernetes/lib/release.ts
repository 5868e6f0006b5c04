/** One release of the chart, in a namespace of its own. */
import { appendFileSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Relevo, type DescribedCluster } from '@relevo/client';
import { ROOT } from '../../lib/paths.ts';
import { printedIn, runInBash } from '../../lib/printed.ts';
import { readOptions } from '../options.ts';
import { api, eventually, isReady, list, run, type Pod } from './kubernetes.ts';
import { PodLogs } from './pod-logs.ts';

const CHART = join(ROOT, 'deploy/kubernetes/relevo');
/** With the default, each new pod would wait 30 s whatever this cluster's DNS does. */
export const DNS_SETTINGS = { 'dns.cache.ms': 1000 * readOptions().dnsTtlSeconds };

interface StatefulSet {
  readonly metadata: { generation: number };
  readonly spec: { replicas: number };
  readonly status: { observedGeneration: number; updateRevision: string };
}

/** Returns the chart's value `image` for an image that `main.ts` has loaded onto the nodes. */
export function imageOf(variable: 'RELEVO_IMAGE' | 'PREVIOUS_IMAGE'): {
  repository: string;
  tag: string;
} {
  const [repository = '', tag = ''] = process.env[variable]?.split(':') ?? [];
  return { repository, tag };
}

export class Release {
  readonly name: string;
  readonly namespace: string = `test-${Date.now().toString(36)}`;
  /** The name of the service for clients. */
  readonly host: string;
  readonly folder: string;
  readonly logs: PodLogs;
  #observer: Relevo | undefined;

  constructor(name: string, logsFolder: string) {
    this.name = name;
    this.host = `${name}.${this.namespace}`;
    this.folder = join(logsFolder, this.namespace);
    mkdirSync(this.folder);
    this.logs = new PodLogs(this.namespace, this.folder);
  }

  async install(values: object, chart = CHART): Promise<void> {
    const usual = { image: imageOf('RELEVO_IMAGE'), persistence: { storageClass: this.namespace } };
    await this.helm('install', chart, ...asFlags({ ...usual, ...values }));
  }

  /** Returns when the hooks have run, and before the pods are replaced. */
  upgrade(values: object): Promise<string> {
    return this.helm('upgrade', CHART, '--reuse-values', ...asFlags(values));
  }

  /** The block of the chart's page that contains `text`, with this release's names. */
  printed(text: string, replacements: Record<string, string> = {}): string {
    const { repository, tag } = imageOf('RELEVO_IMAGE');
    const block = printedIn('deploy/kubernetes/README.md', text, {
      'deploy/kubernetes/relevo': CHART,
      '-n shop': `-n ${this.namespace}`,
      'REGISTRY/relevo': repository,
      ...replacements,
    });
    return block.replaceAll(/(?<=relevo:|tag: ')\d+\.\d+\.\d+|\bNEW\b/g, tag);
  }

  /** Runs the commands of that block in this namespace. Helm also gets `values`. */
  type(text: string, values: object = {}): Promise<string> {
    const commands = this.printed(text);
    this.note('steps', commands);
    const flags = asFlags(values).map((flag) => `'${flag}'`);
    const script = [
      `kubectl() { command kubectl --namespace ${this.namespace} "$@"; }`,
      `helm() { command helm --namespace ${this.namespace} "$@" ${flags.join(' ')}; }`,
      commands,
    ];
    return runInBash(script.join('\n'), this.folder);
  }

  /** Writes a file for those commands. By default it is the page's block with that name. */
  save(name: string, text = this.printed(`# ${name}`)): void {
    writeFileSync(join(this.folder, name), text);
  }

  helm(command: string, ...args: string[]): Promise<string> {
    return this.#run('helm', command, this.name, ...args);
  }

  kubectl(...args: string[]): Promise<string> {
    return this.#run('kubectl', ...args);
  }

  /** Runs the command line in the first broker's pod. */
  relevo(...args: string[]): Promise<string> {
    return this.kubectl('exec', `${this.name}-0`, '--', 'relevo', ...args);
  }

  pod(broker: number): Promise<Pod> {
    return api(`/api/v1/namespaces/${this.namespace}/pods/${this.name}-${broker}`);
  }

  pods(): Promise<Pod[]> {
    return list(
      `/api/v1/namespaces/${this.namespace}/pods?labelSelector=app.kubernetes.io/name=relevo`,
    );
  }

  async deletePod(broker: number): Promise<void> {
    await this.kubectl('delete', 'pod', `${this.name}-${broker}`);
  }

  /** Connects the SDK, with its log in the file `CLIENT_ID.log`. */
  connect(clientId: string): Promise<Relevo> {
    const log = (...parts: unknown[]): void => this.note(clientId, JSON.stringify(parts));
    const logger = { debug: log, info: log, warn: log, error: log };
    return Relevo.connect({ bootstrap: `${this.host}:9093`, clientId, logger });
  }

  async describe(): Promise<DescribedCluster> {
    this.#observer ??= await this.connect('observer');
    return this.#observer.admin.describeCluster();
  }

  /** Waits until all pods are up to date and ready. */
  async rolledOut(): Promise<void> {
    await eventually('all pods to be up to date and ready', async () => {
      const pods = await this.pods();
      if (!pods.every(isReady)) return false;
      const { metadata, spec, status } = await api<StatefulSet>(
        `/apis/apps/v1/namespaces/${this.namespace}/statefulsets/${this.name}`,
      );
      return (
        status.observedGeneration === metadata.generation &&
        pods.length === spec.replicas &&
        pods.every(
          (pod) => pod.metadata.labels['controller-revision-hash'] === status.updateRevision,
        )
      );
    });
  }

  /** Waits until the pods are ready, all replicas are in sync, and leadership is handed back. */
  async healthy(): Promise<DescribedCluster> {
    await this.rolledOut();
    const cluster = await eventually('replicas in sync, with their preferred leaders', async () => {
      const now = await this.describe();
      const isServing = now.brokers.every(({ fenced, shuttingDown }) => !fenced && !shuttingDown);
      return isServing && now.underReplicated + now.offline + now.notPreferred === 0 && now;
    });
    this.note('steps', 'healthy');
    return cluster;
  }

  note(file: string, line: string): void {
    appendFileSync(join(this.folder, `${file}.log`), `${new Date().toISOString()} ${line}\n`);
  }

  /** Saves the state of the pods and the events. */
  async close(): Promise<void> {
    this.logs.close();
    writeFileSync(
      join(this.folder, 'events.txt'),
      await this.kubectl('get', 'pods,jobs,events', '--output=wide'),
    );
    await this.#observer?.close();
  }

  #run(program: string, ...args: string[]): Promise<string> {
    this.note('steps', [program, ...args].join(' '));
    return run(program, '--namespace', this.namespace, ...args);
  }
}

const asFlags = (values: object): string[] =>
  Object.entries(values).map(([key, value]) => `--set-json=${key}=${JSON.stringify(value)}`);
