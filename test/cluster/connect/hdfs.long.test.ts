import { appendFileSync, renameSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { DuckDb } from '../../lib/duckdb.ts';
import { freePorts } from '../../lib/ports.ts';
import { realInput } from '../../lib/real-input.ts';
import { HDFS, startHdfs } from '../../lib/servers/hdfs.ts';
import { expectToFollow, movingAddress, serve } from './by-hand.ts';
import { check, deliver, fileSinkSuite, frozenServerTest, verify } from './file-sink-suite.ts';
import { connectStage } from './stage.ts';

if ('missing' in HDFS) process.stderr.write(`SKIPPED: HDFS: ${HDFS.missing}\n`);

describe.skipIf('missing' in HDFS)('the HDFS sink', () => {
  const stage = connectStage();
  let hdfs;
  beforeAll(async () => void (hdfs = await startHdfs(stage.directory)), 300_000);
  afterAll(() => hdfs?.kill());

  fileSinkSuite(stage, () => hdfs);
  frozenServerTest(stage, () => hdfs);

  test('check finds the name node that answers, and says how to get missing rights', async () => {
    const sink = hdfs.sink('rights');
    const url = [`http://127.0.0.1:${(await freePorts(1))[0]}`, sink.url];
    expect(await check(stage, { ...sink, url })).toContain('can write');
    expect(await check(stage, { ...sink, user: 'guest' })).toMatch(/^FatalError.*-chown -R guest/);
  });

  test('it leaves a standby when the address leads to the active name node', async () => {
    const RemoteException = { exception: 'StandbyException', message: 'in state standby' };
    const address = await movingAddress(
      await serve((_, response) =>
        response.writeHead(403).end(JSON.stringify({ RemoteException })),
      ),
    );
    const sink = hdfs.sink('standby');
    await expectToFollow(
      stage,
      { ...sink, url: `http://${address.host}` },
      /StandbyException/,
      () => address.moveTo(Number(new URL(sink.url).port)),
    );
  });

  test('logs go from rotating files to HDFS, byte for byte', async () => {
    const logs = realInput({ isText: true }).map((log) => ({
      ...log,
      path: join(stage.directory, log.name),
    }));
    const source = {
      kind: 'files',
      paths: '*.log',
      keepCarriageReturn: true,
      lineEndTimeout: '1s',
    };
    let worker;
    let count = 0;
    for (let part = 0; part < 8; part++) {
      for (const { path, bytes, lines } of logs) {
        const [from, to] = [part, part + 1].map((n) => Math.floor((lines.length * n) / 8));
        const byteOf = (line) => lines[line] && lines[line].byteOffset - bytes.byteOffset;
        for (let n = part; n > 0; n--)
          renameSync(n > 1 ? `${path}.${n - 1}` : path, `${path}.${n}`);
        appendFileSync(path, bytes.subarray(byteOf(from), byteOf(to)));
        count += to - from;
      }
      // Three rotations happen without a worker.
      if (part === 3 || part === 4) continue;
      if (part === 0 || part === 5)
        worker = await stage.start({ name: 'loghub', partitions: 3, source });
      await stage.read('loghub', count);
      if (part === 2) await worker.stop();
    }
    const pipeline = {
      name: 'kept',
      topics: 'loghub',
      sink: { ...hdfs.sink('kept'), maxSize: '500KiB' },
    };
    await deliver(stage, pipeline, count);
    const db = await DuckDb.open();
    onTestFinished(() => db.close());
    const rows = await db.query(
      `SELECT key, value FROM '${await hdfs.download('kept')}/**/*.jsonl' ORDER BY "offset"`,
    );
    expect(rows).toHaveLength(count);
    for (const { path, lines } of logs) {
      const own = rows.filter(({ key }) => key === `${hostname()}:${path}`);
      expect(own.map(({ value }) => Buffer.from(value).toString('latin1'))).toEqual(
        lines.map((line) => line.toString('latin1')),
      );
    }
    expect(await verify(stage, pipeline)).toMatchObject({
      counts: { equal: count },
      differences: [],
    });
  });
});
