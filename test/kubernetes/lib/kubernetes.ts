/** The cluster of `cluster.sh`, for a process inside it. Polls go to the API, because each start of kubectl costs CPU time. */
import { execFile } from 'node:child_process';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { until } from '../../lib/wait.ts';

export const STATE: string = process.env['CLUSTER_STATE'] ?? '';
/** Pods reach the API server, and the servers that a scenario starts, at this address. */
export const GATEWAY = '10.244.0.1';
export const NODES: readonly string[] = ['node-1', 'node-2', 'node-3'];
export const POLL_MS = 500;
const DEADLINE_MS = 240_000;
const VOLUMES_PER_NODE = 4;
const SCRIPTS = join(import.meta.dirname, '../cluster');
const TOKEN = readFileSync(join(STATE, 'token'), 'utf8').trim();

export interface Resource {
  readonly metadata: {
    name: string;
    uid: string;
    labels: Record<string, string>;
    deletionTimestamp?: string;
  };
  readonly status: { conditions?: { type: string; status: string; message?: string }[] };
}

export interface Pod extends Resource {
  readonly spec: { nodeName: string; containers: { image: string }[] };
  readonly status: Resource['status'] & {
    podIP?: string;
    containerStatuses?: { restartCount: number; containerID: string; started: boolean }[];
  };
}

export const isReady = ({ metadata, status }: Resource): boolean =>
  metadata.deletionTimestamp === undefined &&
  (status.conditions ?? []).some((each) => each.type === 'Ready' && each.status === 'True');

export const restartsOf = (pod: Pod): number =>
  pod.status.containerStatuses?.[0]?.restartCount ?? 0;

export const whyUnscheduled = (pod: Pod): string | undefined =>
  pod.status.conditions?.find(({ type }) => type === 'PodScheduled')?.message;

export const eventually: typeof until = (what, condition, options) =>
  until(what, condition, { deadlineMs: DEADLINE_MS, everyMs: POLL_MS, ...options });

/** Returns the program's output, or rejects with what it wrote to stderr. */
export async function run(program: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { timeout: DEADLINE_MS })).stdout;
}

/** Reads an object, or creates the one that is given. */
export async function api<Answer>(path: string, created?: object): Promise<Answer> {
  const response = await fetch(`https://${GATEWAY}:6443${path}`, {
    headers: { authorization: `Bearer ${TOKEN}`, 'content-type': 'application/json' },
    ...(created && { method: 'POST', body: JSON.stringify(created) }),
  });
  const text = await response.text();
  if (!response.ok) throw new Error(`${path}: ${text}`);
  return JSON.parse(text);
}

export const list = async <Item>(path: string): Promise<Item[]> =>
  (await api<{ items: Item[] }>(path)).items;

export const nodeNamed = (name: string): Promise<Resource> => api(`/api/v1/nodes/${name}`);

export const switchNode = (action: 'start' | 'stop', node: string): Promise<string> =>
  run(join(SCRIPTS, 'node.sh'), action, node.replace('node-', ''));

export const setDnsTtl = (seconds: number): Promise<string> =>
  run(join(SCRIPTS, 'dns.sh'), String(seconds));

export async function killContainer({ spec, status }: Pod): Promise<void> {
  const id = status.containerStatuses?.[0]?.containerID.replace('containerd://', '') ?? '';
  const socket = join(STATE, spec.nodeName, 'containerd.sock');
  await run('ctr', '-a', socket, '-n', 'k8s.io', 'tasks', 'kill', '--signal=SIGKILL', id);
}

/** Creates a storage class of empty directories, each bound to a node as a local disk is. The newest class is the default. */
export async function createStorage(storageClassName: string): Promise<void> {
  await api('/apis/storage.k8s.io/v1/storageclasses', {
    metadata: {
      name: storageClassName,
      annotations: { 'storageclass.kubernetes.io/is-default-class': 'true' },
    },
    allowVolumeExpansion: true,
    provisioner: 'kubernetes.io/no-provisioner',
    volumeBindingMode: 'WaitForFirstConsumer',
  });
  for (const node of NODES) {
    const matchExpressions = [{ key: 'kubernetes.io/hostname', operator: 'In', values: [node] }];
    for (let index = 0; index < VOLUMES_PER_NODE; index++) {
      const name = `${storageClassName}-${node}-${index}`;
      const path = join(STATE, 'volumes', name);
      mkdirSync(path, { recursive: true });
      await api('/api/v1/persistentvolumes', {
        metadata: { name },
        spec: {
          storageClassName,
          capacity: { storage: '100Gi' },
          accessModes: ['ReadWriteOnce'],
          local: { path },
          nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions }] } },
        },
      });
    }
  }
}
