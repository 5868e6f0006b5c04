/**
 * The least that a replica must do: pass each message on, append it to a file, and answer when it is
 * synced here and on the followers. It parses and checks nothing. Syncs overlap with the transfer, and
 * one covers all that has arrived. gRPC has Relevo's settings, since its defaults would be easy to beat.
 * Prints its process id and its port.
 */
import { randomUUID } from 'node:crypto';
import { close, fdatasync, openSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Server, ServerCredentials, type ServerDuplexStream } from '@grpc/grpc-js';
import { watchGrpcServerConnections, raiseHttp2Limits } from '@relevo/runtime/grpc-internals';
import { GRPC_SERVER_OPTIONS, HTTP2_WINDOW_BYTES } from '@relevo/runtime/grpc-options';
import { PATHS, raw } from '../baseline-wire.ts';
import { replicate } from './bare-stream.ts';

const server = new Server(GRPC_SERVER_OPTIONS);
raiseHttp2Limits(server);
server.addService({ serve: { path: PATHS.replicate, ...raw } }, { serve });
server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) => {
  if (error !== null) throw error;
  watchGrpcServerConnections(
    server,
    (session) => session.setLocalWindowSize(HTTP2_WINDOW_BYTES),
    (socket) => socket.setNoDelay(),
  );
  console.log(JSON.stringify({ pid: process.pid, port }));
});

function serve(call: ServerDuplexStream<Buffer, Buffer>): void {
  const path = join(tmpdir(), `bare-${randomUUID()}`);
  const file = openSync(path, 'w');
  const ports = JSON.parse(String(call.metadata.get('followers')[0])) as number[];
  /** Messages on each disk. The first is this server's. */
  const synced = [0, ...ports.map(() => 0)];
  const onSynced = (replica: number, count: number): void => {
    const answered = Math.min(...synced);
    synced[replica] = count;
    if (Math.min(...synced) === answered) return;
    const answer = Buffer.alloc(4);
    answer.writeUInt32BE(Math.min(...synced));
    call.write(answer);
  };
  const followers = ports.map((port, index) =>
    replicate(port, [])
      .on('data', (answer: Buffer) => onSynced(index + 1, answer.readUInt32BE()))
      .on('error', (error) => call.emit('error', error)),
  );
  let written = 0;
  const sync = (count: number): void =>
    fdatasync(file, (error) => {
      if (error !== null) throw error;
      if (written > count) sync(written);
      onSynced(0, count);
    });
  call.on('data', (message: Buffer) => {
    for (const follower of followers) follower.write(message);
    writeFileSync(file, message);
    const isSyncing = written !== synced[0];
    written++;
    if (!isSyncing) sync(written);
  });
  call.on('end', () => {
    for (const stream of [...followers, call]) stream.end();
    rmSync(path);
    close(file);
  });
}
