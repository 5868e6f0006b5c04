/** Each load is one command, and includes its start. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import { inCalls } from '../orders.mjs';

export function connect({ cli, bootstrap }) {
  async function relevo(args, input = '') {
    const stdio = ['pipe', 'pipe', 'inherit'];
    const child = spawn(process.execPath, [cli, ...args, '-b', bootstrap.join()], { stdio });
    child.stdin.end(input);
    const [printed, [code]] = await Promise.all([text(child.stdout), once(child, 'exit')]);
    if (code !== 0) throw new Error(`relevo ${args.join(' ')} exited with ${code}`);
    return printed;
  }
  const write =
    (...options) =>
    async ({ topic, orders }) => {
      const lines = orders.map((order) => `${order.key}=${order.text}\n`);
      await relevo(['produce', topic, '-K', '=', '--json', ...options], lines.join(''));
      return orders.length;
    };
  const read = (optionsOf) => async (load) =>
    (await relevo(['consume', load.topic, '-n', String(load.count), ...optionsOf(load)])).split(
      '\n',
    ).length - 1;
  const listing =
    (noun) =>
    ({ orders }) =>
      inCalls(orders, 1, () => relevo([noun, 'list']));
  return {
    write: write(),
    read: read(() => []),
    groups: read(({ group }) => ['--group', group, '--from', 'earliest']),
    jobs: read(({ group }) => ['--share', group]),
    typedWrite: write('--encode'),
    typedRead: read(() => ['--decode']),
    redrive: async ({ group }) =>
      JSON.parse(await relevo(['queue', 'redrive', group, '--json'])).redriven,
    listTopics: listing('topic'),
    listGroups: listing('group'),
    listQueues: listing('queue'),
  };
}
