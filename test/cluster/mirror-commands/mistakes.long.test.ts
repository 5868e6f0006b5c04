/** Operators run `rejoin` at the wrong site, interrupt a `switch`, and paste the commands that are printed. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import type { AddressInfo, Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, afterEach, describe, expect, test } from 'vitest';
import { CLI } from '../../lib/paths.ts';
import { until } from '../../lib/wait.ts';
import { Site, paste } from './two-sites.ts';

/** A switch names `topic.frozen` in two requests to the source: it checks its right, and then it freezes. */
const REQUESTS = { check: 1, freeze: 2 };
let onFreezeRequest: ((answers: Socket) => void) | undefined;
/** The link to east's Kafka port, on which a test can hold an answer back. */
const link = createServer((west) => {
  const [host, port] = east.cluster.kafka.split(':');
  const answers = connect(Number(port), host);
  west.on('data', (bytes: Buffer) => bytes.includes('topic.frozen') && onFreezeRequest?.(answers));
  west.pipe(answers);
  answers.on('data', (bytes) => west.write(bytes));
  for (const socket of [west, answers])
    socket.on('error', () => undefined).on('close', () => [west.destroy(), answers.destroy()]);
}).listen(0, '127.0.0.1');
await once(link, 'listening');
afterAll(() => void link.close());

const [east, west] = await Promise.all([
  Site.start('east', `127.0.0.1:${(link.address() as AddressInfo).port}`),
  Site.start('west'),
]);
const { mirrors } = west.client.admin;
afterEach(async () => {
  for (const site of [west, east]) await site.clear();
});

describe('rejoin', () => {
  test('is refused at the site that has taken over, and works at the old one', async () => {
    await east.write('a', 'old');
    await west.follow(east, 'a');
    await west.run('mirror failover a --force');
    await west.write('a', 'new');
    expect(await west.run('mirror rejoin a --execute', 1)).toMatch(/run rejoin there.*here: a/);
    expect(await west.run('mirror rejoin a', 1)).toContain('--end-drill');
    await west.run('mirror delete a');
    await west.run(`mirror rejoin other --from ${east.kafka} --topics a --execute`, 1);
    await west.write('a', 'newer');
    expect(await west.read('a')).toEqual(['old', 'new', 'newer']);
    await east.run(`mirror rejoin a --from ${west.kafka} --topics a --execute`);
    await expect.poll(() => east.read('a'), { timeout: 30_000 }).toEqual(['old', 'new', 'newer']);
  });

  test('--end-drill ends a drill, but not at the site that has kept the applications', async () => {
    await east.write('b', 'old');
    await west.follow(east, 'b');
    await west.run('mirror failover b --force');
    await west.write('b', 'practice');
    await east.write('b', 'real');
    expect(
      await east.run(`mirror rejoin b --from ${west.kafka} --topics b --end-drill --execute`, 1),
    ).toContain('no drill has run here');
    expect(await west.run('mirror rejoin b --end-drill --execute')).toContain('saved 1 record');
    await east.write('b', 'later');
    await expect.poll(() => west.read('b'), { timeout: 30_000 }).toEqual(['old', 'real', 'later']);
  });
});

/** Starts a switch, and signals it while the answer to one of its requests is on the way. Returns its output. */
async function interrupt(line: string, at: keyof typeof REQUESTS, signal: NodeJS.Signals) {
  const held = Promise.withResolvers<Socket>();
  let count = 0;
  onFreezeRequest = (answers) => {
    if (++count === REQUESTS[at]) held.resolve(answers.pause());
  };
  const child = spawn(process.execPath, [CLI, 'mirror', 'switch', ...line.split(' ')], {
    env: { ...process.env, ...west.env },
  });
  const [printed, closed] = [text(child.stderr), once(child, 'close')];
  child.on('close', () => held.reject(new Error('the switch has ended before that request')));
  const answers = await held.promise;
  child.kill(signal);
  await closed;
  // The broker answers this only after it has read that the command is gone.
  await mirrors.list();
  answers.resume();
  return printed;
}

describe('an interrupted switch', () => {
  test.each([
    ['SIGINT', 'finish'],
    ['SIGINT', 'undo'],
    ['SIGKILL', 'finish'],
    ['SIGKILL', 'undo'],
  ] as const)('fails both doctors after %s, and says how to %s it', async (signal, wish) => {
    const [name, other] = [`${signal}-${wish}`, `${signal}-${wish}-other`];
    for (const topic of [name, other]) await east.write(topic, 'old');
    // The doctor must not depend on the mirror's next look at the source.
    await west.follow(east, name, `${name},${other}`, '--refresh 1h');
    const printed = await interrupt(`${name} --topics ${name} --execute`, 'freeze', signal);
    await until('the freeze', () => east.isFrozen(name));
    const [atEast, atWest] = [await east.doctor(), await west.doctor()];
    expect(atEast).toEqual({ exitCode: 1, text: expect.stringMatching(/^FAIL.*takes no writes/) });
    expect(atWest).toEqual({ exitCode: 1, text: expect.stringMatching(/^FAIL.*neither site/) });
    expect(await west.run(`mirror status ${name}`, 1)).toContain('neither site takes writes');

    const advice = signal === 'SIGINT' ? printed : atWest.text;
    await paste(advice, wish === 'finish' ? /--execute/ : /--cancel/);
    const [active, standby] = wish === 'finish' ? [west, east] : [east, west];
    await active.write(name, 'new');
    await standby.run(`produce ${name}`, 1, 'refused');
    await east.write(other, 'new');
    expect(await active.read(name)).toEqual(['old', 'new']);
    expect((await west.doctor()).exitCode).toBe(0);
    expect((await east.doctor()).exitCode).toBe(wish === 'finish' ? 1 : 0);
  });

  test('freezes nothing if it was still checking', async () => {
    await east.write('c', 'old');
    await west.follow(east, 'c');
    await interrupt('c --execute', 'check', 'SIGINT');
    // These dry runs take the same steps, so the interrupted call has ended before them.
    for (let run = 0; run < 3; run++) await west.run('mirror switch c');
    expect(await east.isFrozen('c')).toBe(false);
    await east.write('c', 'new');
  });

  test('cannot be undone once it has finished, and the old site is well again after its rejoin', async () => {
    await east.write('d', 'old');
    await west.follow(east, 'd');
    expect(await paste(await west.run('mirror switch d --execute'), /rejoin/)).toContain('--from');
    expect(await west.run('mirror switch d --cancel', 1)).toContain('has taken the topics over');
    expect(await east.isFrozen('d')).toBe(true);
    await east.run(`mirror rejoin d --from ${west.kafka} --topics d --execute`);
    expect((await east.doctor()).exitCode).toBe(0);
  });
});

describe('a printed command', () => {
  const stateOf = async (mirror: string) =>
    (await mirrors.status(mirror)).topics.map(({ name, state }) => `${name} ${state}`);
  const untilPrinted = (line: string, part: string) =>
    until(part, async () => {
      const printed = await west.run(line, 1);
      return printed.includes(part) && printed;
    });

  test('keeps only the copy whose topic the source has deleted', async () => {
    for (const topic of ['-e', 'e']) await east.client.admin.createTopic({ topic, partitions: 1 });
    await west.follow(east, 'e', 'e,-e');
    await east.client.admin.deleteTopic('-e');
    await paste(await untilPrinted('mirror status e', 'does not show the topic'), /failover/);
    expect(await stateOf('e')).toEqual(['-e promoted', 'e mirroring']);
  });

  test('skips a gap, and keeps the patterns that the mirror has', async () => {
    await east.write('f', 'copied');
    await west.follow(east, 'f', 'f', '--follow-log-start x.*');
    await west.run('mirror pause f');
    // A fetch that was waiting at the source may still bring the first of these.
    for (const value of ['deleted', 'deleted', 'deleted']) await east.write('f', value);
    await east.client.admin.deleteRecords({ topic: 'f', before: 4 });
    await west.run('mirror resume f');
    await paste(await untilPrinted('mirror status f', 'before they were copied'), /alter/);
    await expect.poll(() => stateOf('f'), { timeout: 30_000 }).toEqual(['f mirroring']);
    expect((await mirrors.status('f')).definition?.options?.followLogStart).toEqual(['x.*', 'f']);
  });

  test('promotes the chosen topics, or copies a deleted one again', async () => {
    for (const topic of ['g1', 'g2']) await east.write(topic, 'old');
    await west.follow(east, 'g', 'g1,g2');
    const preview = await paste(await west.run('mirror failover g --topics g1', 1), /promote/);
    expect(preview).toContain('would promote 1 topic');
    await paste(await west.run('mirror delete g', 1), /promote/);
    await west.client.admin.deleteTopic('g2');
    await paste(await west.run('mirror switch g'), /resync/);
    expect(await stateOf('g')).toEqual(['g1 mirroring', 'g2 mirroring']);
  });
});
