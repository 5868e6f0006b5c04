/** The brokers of docker-compose.yml, at IP addresses that the test chooses and without ports on the host. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { parse } from 'yaml';
import { ROOT } from '../../../lib/paths.ts';
import { until } from '../../../lib/wait.ts';
import { composeOf } from '../lib/compose.ts';

export const IDS: readonly number[] = [1, 2, 3];
export const WAIT_LIMITS = { deadlineMs: 120_000, everyMs: 250 };

export const bootstrapAt = (port: number): string => IDS.map((id) => `broker-${id}:${port}`).join();

const run = promisify(execFile);

export class MovingCluster {
  readonly #project: string;
  readonly #folder: string;
  readonly #ips = new Map<number, string>();
  #earlierLogs = '';

  /** The network has the project's name, and exists already. */
  constructor(project: string, folder: string) {
    this.#project = project;
    this.#folder = folder;
  }

  ipOf(id: number): string {
    return this.#ips.get(id) ?? assert.fail(`broker ${id} has never run`);
  }

  /** Starts all brokers, and waits until they are ready. */
  async up(ips: readonly string[]): Promise<void> {
    for (const [index, ip] of ips.entries()) this.#ips.set(index + 1, ip);
    await this.#compose('up --detach --no-build');
    for (const id of IDS) await this.#ready(id);
  }

  async down(): Promise<void> {
    await this.#compose('down');
  }

  /** Replaces a broker's container by one at this address, and waits until it is ready. */
  async restart(id: number, ip: string): Promise<void> {
    await this.#compose(`stop broker-${id}`);
    const log = await this.#logOf(id);
    this.#earlierLogs += log;
    appendFileSync(join(this.#folder, `${this.#nameOf(id)}.log`), log);
    this.#ips.set(id, ip);
    await this.#compose(`up --detach --no-build --no-deps --force-recreate broker-${id}`);
    await this.#ready(id);
  }

  /** Returns the fencings that the controllers have logged since then. */
  async fencedSince(sinceMs: number): Promise<{ broker: number; brokerEpoch: number }[]> {
    const logs = [this.#earlierLogs, ...(await Promise.all(IDS.map((id) => this.#logOf(id))))];
    return logs
      .flatMap((log) => log.split('\n'))
      .filter((line) => line.includes('"broker fenced"'))
      .map((line) => JSON.parse(line))
      .filter(({ time }) => Date.parse(time) >= sinceMs);
  }

  /** Drops the DNS queries of this process and of these brokers during `work`. */
  async withoutDns(ids: readonly number[], work: () => Promise<void>): Promise<void> {
    const pids = await Promise.all(ids.map((id) => this.#inspect(id, '{{.State.Pid}}')));
    const change = async (how: string): Promise<void> => {
      const rule = `iptables --wait ${how} OUTPUT --destination 127.0.0.11 --jump DROP`;
      for (const pid of [...pids, process.pid])
        await run('nsenter', `--target ${pid} --net ${rule}`.split(' '));
    };
    await change('--append');
    await work();
    await change('--delete');
  }

  async #ready(id: number): Promise<void> {
    const ip = await this.#inspect(id, '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}');
    assert.equal(ip, this.ipOf(id));
    const isReady = async (): Promise<boolean> => {
      const answer = await fetch(`http://${ip}:9094/readyz`, { signal: AbortSignal.timeout(5000) });
      assert.ok(answer.ok, await answer.text());
      return true;
    };
    await until(`broker ${id} to be ready`, isReady, WAIT_LIMITS);
    assert.equal(await this.#inspect(id, '{{.RestartCount}}'), '0', `broker ${id} has crashed`);
  }

  #compose(line: string): Promise<string> {
    const all = parse(readFileSync(join(ROOT, 'docker-compose.yml'), 'utf8'), { merge: true });
    const services = { secret: all.services.secret };
    for (const id of IDS) {
      services[`broker-${id}`] = {
        ...all.services[`broker-${id}`],
        container_name: this.#nameOf(id),
        ports: [],
        networks: { default: { ipv4_address: this.ipOf(id) } },
      };
    }
    const networks = { default: { name: this.#project, external: true } };
    const file = join(this.#folder, 'compose.json');
    writeFileSync(file, JSON.stringify({ services, networks, volumes: all.volumes }));
    return composeOf(this.#project)(`--file ${file} ${line}`);
  }

  #nameOf(id: number): string {
    return `${this.#project}-${id}`;
  }

  async #inspect(id: number, format: string): Promise<string> {
    return (await run('docker', ['inspect', '--format', format, this.#nameOf(id)])).stdout.trim();
  }

  async #logOf(id: number): Promise<string> {
    const { stdout, stderr } = await run('docker', ['logs', this.#nameOf(id)], {
      maxBuffer: 2 ** 28,
    });
    return stdout + stderr;
  }
}
