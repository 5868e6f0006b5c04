/**
 * Apache Kafka on this machine. A script controls it: `kafka start N`
 * prints the addresses, `kafka tool CLASS …` runs a class of Kafka, `kafka stop` ends the brokers.
 */
import { spawnSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { atExit } from '../lib/at-exit.ts';
import { output } from './programs.ts';

/** The files of a deleted topic go at once, and not while another system is measured. */
const BROKER_SETTINGS = ['log.segment.delete.delay.ms=1000'];

export class KafkaCluster {
  readonly directory: string = join(tmpdir(), 'kafka');
  readonly #script: string;
  /** For calling the script directly. */
  readonly environment: Readonly<Record<string, string>>;
  #bootstrap = '';
  #forget = (): void => undefined;

  /** `settings`: lines for the configuration of the brokers. */
  constructor(script: string, settings: readonly string[] = []) {
    this.#script = script;
    const file = join(this.directory, 'added.properties');
    mkdirSync(this.directory, { recursive: true });
    writeFileSync(file, [...BROKER_SETTINGS, ...settings, ''].join('\n'));
    this.environment = {
      // The script only knows brokers that it started from the same folder.
      PEER_DIR: this.directory,
      KAFKA_OPTS_FILE: file,
      // Java prints numbers for the user's locale.
      LC_ALL: 'C',
    };
  }

  get bootstrap(): string {
    return this.#bootstrap;
  }

  /** Fetches Kafka. Rejects if something is missing on this machine. */
  async install(): Promise<void> {
    await this.#run('classpath');
  }

  /** Kafka's libraries and tools. */
  async classPath(): Promise<string> {
    return (await this.#run('classpath')).trim();
  }

  /** Compiles Java programs that use Kafka. Returns the class path to run them. */
  async compile(...sources: readonly string[]): Promise<string> {
    const libraries = await this.classPath();
    const classes = join(this.directory, 'classes');
    await output('javac', ['-cp', libraries, '-d', classes, ...sources]);
    return `${classes}:${libraries}`;
  }

  async start(brokers: number): Promise<void> {
    this.#forget = atExit(() => this.#end());
    this.#bootstrap = (await this.#run('start', String(brokers))).trim();
  }

  /** The first broker is 1. */
  async kill(broker: number): Promise<void> {
    await this.#run('kill', String(broker));
  }

  async pid(broker: number): Promise<number> {
    return Number(await this.#run('pid', String(broker)));
  }

  async restart(broker: number): Promise<void> {
    await this.#run('restart', String(broker));
  }

  stop(): void {
    this.#forget();
    this.#end();
  }

  /** Runs one of Kafka's tools and returns what it printed. */
  tool(name: string, ...args: string[]): Promise<string> {
    return this.#run('tool', `org.apache.kafka.tools.${name}`, ...args);
  }

  #run(...args: string[]): Promise<string> {
    return output(this.#script, args, { env: this.environment });
  }

  #end(): void {
    spawnSync(this.#script, ['stop'], { env: { ...process.env, ...this.environment } });
  }
}

/** Fetches Kafka. If that is not possible, prints why, and returns undefined. */
export async function installKafka(
  script: string,
  settings: readonly string[] = [],
): Promise<KafkaCluster | undefined> {
  const kafka = new KafkaCluster(script, settings);
  try {
    await kafka.install();
    return kafka;
  } catch (error) {
    const reason = error instanceof Error ? error.message.trim() : String(error);
    console.log(
      `SKIPPED: nothing was compared with Kafka (${reason}). Install Java 17 or newer and Maven ` +
        '(Debian: apt-get install default-jdk-headless maven); --kafka DIR is where the script is.',
    );
    return undefined;
  }
}
