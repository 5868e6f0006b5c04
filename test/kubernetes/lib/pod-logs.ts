/** Keeps the logs of a namespace's containers. A kubelet deletes a log with its pod, so each file gets a hard link. */
import { existsSync, linkSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { NODES, POLL_MS, STATE } from './kubernetes.ts';

export interface LogEvent {
  readonly time: string;
  readonly level: string;
  readonly event: string;
  readonly broker?: number;
  readonly brokerEpoch?: number;
}

export class PodLogs {
  readonly #files: string[] = [];
  readonly #timer: NodeJS.Timeout;

  constructor(namespace: string, folder: string) {
    this.#timer = setInterval(() => {
      try {
        for (const node of NODES) this.#link(join(STATE, node, 'log/pods'), namespace, folder);
      } catch (error) {
        // The kubelet may delete a folder while it is being read.
        if (!String(error).includes('ENOENT')) throw error;
      }
    }, POLL_MS);
  }

  /** Returns all that the containers have printed. */
  text(): string {
    return this.#files.map((file) => readFileSync(file, 'utf8')).join('');
  }

  events(): LogEvent[] {
    return (this.text().match(/(?<= F )\{"level".*\}$/gm) ?? []).map((line) => JSON.parse(line));
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #link(pods: string, namespace: string, folder: string): void {
    for (const path of readdirSync(pods, { recursive: true, encoding: 'utf8' })) {
      if (!path.startsWith(`${namespace}_`) || !path.endsWith('.log')) continue;
      const file = join(folder, path.slice(namespace.length + 1).replaceAll('/', '_'));
      if (existsSync(file)) continue;
      linkSync(join(pods, path), file);
      this.#files.push(file);
    }
  }
}
