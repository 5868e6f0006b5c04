/**
 * Writes a log with one of the libraries that rotate logs in Node.js services.
 *
 *     rotators.mjs INSTALLATION LIBRARY FOLDER OPTIONS
 *
 * Each line of input is a JSON object. Its `text` is logged in one piece. The answer comes once the
 * text is on disk, and any rotation has ended. `fills` says that the text exceeds the size limit.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

const [installation, library, folder, json] = process.argv.slice(2);
const require = createRequire(join(installation, 'index.js'));
const options = JSON.parse(json);
const answer = console.log;
// pm2 prints its progress, which is no answer.
console.log = () => undefined;

async function until(condition) {
  for (let tries = 0; !condition(); tries++) {
    if (tries === 6_000) throw new Error(`${library} has not finished: ${condition}`);
    await sleep(10);
  }
}

const isWritten = (text) =>
  readdirSync(folder, { withFileTypes: true }).some(
    (file) => file.isFile() && readFileSync(join(folder, file.name), 'utf8').endsWith(text),
  );

const LIBRARIES = {
  async pm2() {
    const home = `${folder}.pm2`;
    mkdirSync(home);
    // The last two keep pm2 from asking its makers for a newer version.
    const settings = { PM2_HOME: home, PM2_DISCRETE_MODE: '1', PM2_DISABLE_VERSION_CHECK: '1' };
    Object.assign(process.env, settings);
    const pm2 = require('pm2');
    const call = (name, ...args) => promisify(pm2[name]).call(pm2, ...args);
    const [script, output] = [join(home, 'app.js'), join(folder, 'app-out.log')];
    writeFileSync(script, "process.stdin.on('end', () => process.exit()).pipe(process.stdout)");
    // Without a daemon, nothing outlives this program.
    await call('connect', true);
    await call('start', { name: 'app', script, output, autorestart: false });
    const dateFormat = 'YYYY-MM-DD_HH-mm-ss-SSS';
    const own = JSON.stringify({ max_size: '1K', workerInterval: '1', dateFormat, ...options });
    const rotator = spawn(process.execPath, [require.resolve('pm2-logrotate/app.js')], {
      env: { ...process.env, name: 'pm2-logrotate', 'pm2-logrotate': own },
      stdio: ['ignore', 'ignore', 'inherit'],
    });
    process.on('exit', () => rotator.kill('SIGKILL'));
    return async (text, fills) => {
      const before = readdirSync(folder).join();
      await call('sendLineToStdin', 0, text.trimEnd());
      await until(() =>
        fills
          ? readdirSync(folder).join() !== before && statSync(output).size === 0
          : isWritten(text),
      );
    };
  },

  'rotating-file-stream'() {
    const { datedBy, version, ...rest } = options;
    const dated = ({ time, index }) =>
      `${time.toISOString().slice(0, 10)}${datedBy}${index}-app.log${rest.compress ? '.gz' : ''}`;
    const own = (rotation) => (rotation ? dated(rotation) : 'app.log');
    const { createStream } = require(`rotating-file-stream${version ? `-${version}` : ''}`);
    const stream = createStream(datedBy ? own : 'app.log', { path: folder, size: '1K', ...rest });
    return (text) => promisify(stream.write).call(stream, text);
  },

  async 'pino-roll'() {
    const stream = await require('pino-roll')({
      file: join(folder, 'app.log'),
      size: '1k',
      ...options,
    });
    await once(stream, 'ready');
    return async (text, fills) => {
      stream.write(text);
      await once(stream, fills ? 'ready' : 'drain');
    };
  },

  'winston-daily-rotate-file'() {
    const { createLogger, format } = require('winston');
    const Transport = require('winston-daily-rotate-file');
    const names = { dirname: folder, filename: 'app-%DATE%.log', auditFile: `${folder}.audit` };
    const transport = new Transport({ ...names, maxSize: '1k', ...options });
    const logger = createLogger({
      format: format.printf(({ message }) => message),
      transports: [transport],
    });
    // This library rotates a full file only at the next write.
    let isFull = false;
    return async (text, fills) => {
      const rotated = isFull && once(transport, options.zippedArchive ? 'archive' : 'rotate');
      isFull = fills;
      logger.info(text.trimEnd());
      await rotated;
      await until(() => isWritten(text));
    };
  },
};

const write = await LIBRARIES[library]();
for await (const line of createInterface({ input: process.stdin })) {
  const { text, fills } = JSON.parse(line);
  await write(text, fills);
  answer('done');
}
