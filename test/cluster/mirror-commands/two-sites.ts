/** Two sites with one broker process each, and what tests ask about them. */
import { Relevo } from '@relevo/client';
import { afterAll, expect } from 'vitest';
import { relevo } from '../../../packages/cli/test/host.ts';
import { argumentsOf, commandsIn } from '../../../packages/cli/test/pasting.ts';
import { LONG_TIMEOUTS, TestCluster } from '../../lib/cluster.ts';
import { until } from '../../lib/wait.ts';

export class Site {
  readonly cluster: TestCluster;
  readonly client: Relevo;
  readonly env: Record<string, string>;
  /** The address at which mirrors read this site. */
  readonly kafka: string;

  private constructor(cluster: TestCluster, client: Relevo, kafka: string) {
    this.kafka = kafka;
    this.cluster = cluster;
    this.client = client;
    this.env = { RELEVO_BOOTSTRAP: cluster.bootstrap.join() };
  }

  static async start(id: string, advertisedKafka?: string): Promise<Site> {
    const settings = {
      ...LONG_TIMEOUTS,
      'cluster.id': id,
      'default.replication.factor': 1,
      'offsets.topic.num.partitions': 1,
      ...(advertisedKafka && { 'advertised.kafka': advertisedKafka }),
    };
    const cluster = await TestCluster.start({ brokers: 1, settings });
    const client = await Relevo.connect({ bootstrap: cluster.bootstrap, logLevel: 'silent' });
    afterAll(() => client.close().then(() => cluster.destroy()));
    return new Site(cluster, client, advertisedKafka ?? cluster.kafka);
  }

  /** Runs a command, and returns what it has printed. */
  async run(line: string, exitCode = 0, stdin = ''): Promise<string> {
    const { stdout, stderr, ...rest } = await relevo(line.split(' '), { env: this.env, stdin });
    expect(rest.exitCode, `${line}\n${stdout}${stderr}`).toBe(exitCode);
    return stdout + stderr;
  }

  async write(topic: string, value: string): Promise<void> {
    await this.client.admin.createTopic({ topic, partitions: 1, ifNotExists: true });
    await this.run(`produce ${topic}`, 0, value);
  }

  read = async (topic: string): Promise<string[]> =>
    (await relevo(['consume', topic], { env: this.env })).stdout.split('\n').slice(0, -1);

  async isFrozen(topic: string): Promise<boolean> {
    const { config } = await this.client.admin.describeTopic(topic);
    return config.some(({ name, value }) => name === 'topic.frozen' && value === 'true');
  }

  /** Mirrors topics of `source`, and waits until a failover would keep what they have now. */
  async follow(source: Site, mirror: string, topics = mirror, options = ''): Promise<void> {
    const sinceMs = Date.now();
    await this.run(
      `mirror create ${mirror} --from ${source.kafka} --topics ${topics} ${options}`.trim(),
    );
    await until('a moment', async () => {
      const { moment } = await this.client.admin.mirrors.status(mirror);
      return moment?.isExact === true && moment.timeMs > sinceMs;
    });
  }

  /** The doctor's exit code, and its findings about mirrors. */
  async doctor(): Promise<{ exitCode: number; text: string }> {
    const { exitCode, stdout } = await relevo(['doctor'], { env: this.env });
    return { exitCode, text: stdout.match(/^\w+ +mirrors .*(\n +->.*)?/gm)?.join('\n') ?? '' };
  }

  /** Deletes all mirrors and topics. */
  async clear(): Promise<void> {
    const { admin } = this.client;
    for (const { name } of await admin.mirrors.list())
      await admin.mirrors.delete(name, { deleteTopics: true });
    for (const { topic } of await admin.listTopics())
      if (!topic.startsWith('__')) await admin.deleteTopic(topic);
  }
}

/** Gives the printed command that matches to a shell that knows no cluster, not even the default one. It must succeed. */
export async function paste(printed: string, wanted: RegExp): Promise<string> {
  const command = commandsIn(printed).find((one) => wanted.test(one)) ?? '';
  expect(command, printed).toContain('--bootstrap');
  const { exitCode, stdout, stderr } = await relevo(argumentsOf(command), {
    env: { RELEVO_BOOTSTRAP: 'none' },
  });
  expect(exitCode, `${command}\n${stdout}${stderr}`).toBe(0);
  return stdout + stderr;
}
