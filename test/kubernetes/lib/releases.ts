/** Gives scenarios their release. Only one runs at a time, because the nodes share the machine's cores. */
import { NODES, api, createStorage, list, run, switchNode, type Resource } from './kubernetes.ts';
import { DNS_SETTINGS, Release } from './release.ts';

export const SHARED_VALUES = { zones: { rackFrom: 'node' }, settings: DNS_SETTINGS };

export class Releases {
  readonly #logsFolder: string;
  #current: Release | undefined;
  #shared: Release | undefined;

  constructor(logsFolder: string) {
    this.#logsFolder = logsFolder;
  }

  /** Returns three healthy brokers in three zones. A scenario that passes leaves them so for the next. */
  async shared(): Promise<Release> {
    if (this.#shared !== undefined) return this.#shared;
    const release = await this.fresh();
    await release.install(SHARED_VALUES);
    await release.healthy();
    this.#shared = release;
    return release;
  }

  /** Removes the current release, and returns one that has a namespace and storage, and is not installed yet. */
  async fresh(name = 'orders'): Promise<Release> {
    if (this.#current !== undefined) await this.clear();
    this.#current = new Release(name, this.#logsFolder);
    await api('/api/v1/namespaces', { metadata: { name: this.#current.namespace } });
    await createStorage(this.#current.namespace);
    return this.#current;
  }

  /** Also undoes what a failed scenario or an interrupted run has left behind. */
  async clear(): Promise<void> {
    await this.#current?.close();
    this.#current = this.#shared = undefined;
    for (const node of NODES) await switchNode('start', node);
    await run('kubectl', 'uncordon', ...NODES);
    for (const { metadata } of await list<Resource>('/api/v1/namespaces')) {
      if (!metadata.name.startsWith('test-') || metadata.deletionTimestamp) continue;
      await run('kubectl', 'delete', 'namespace', metadata.name, '--wait=false');
      await run('kubectl', '-n', metadata.name, 'delete', 'pods', '--all', '--now');
    }
  }
}
