/**
 * Loaded before the program, on Linux. Imitates what Node.js does differently on Windows (libuv's `src/win/`):
 * directories cannot be synced, files have no modes, open files block renames, and every signal kills.
 */
'use strict';
const { ChildProcess } = require('node:child_process');
const fs = require('node:fs');
const { syncBuiltinESMExports } = require('node:module');
const nodePath = require('node:path');

const real = { ...fs };
const { platform } = process;
const denied = (call) => Object.assign(new Error(`EPERM: ${call}`), { code: 'EPERM' });

// Node.js itself and native modules must go on with the code for this system.
Object.defineProperty(process, 'platform', {
  get: () =>
    /node:|node_modules/.test(new Error('caller').stack.split('\n')[2]) ? platform : 'win32',
});

fs.fsyncSync = (fd) => {
  if (real.fstatSync(fd).isDirectory()) throw denied('fsync');
  real.fsyncSync(fd);
};
fs.fsync = (fd, done) =>
  real.fstatSync(fd).isDirectory() ? process.nextTick(done, denied('fsync')) : real.fsync(fd, done);

fs.statSync = (...args) => {
  const stats = real.statSync(...args);
  if (typeof stats?.mode === 'number') stats.mode |= 0o666;
  return stats;
};

const openPaths = () =>
  real.readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      return [real.readlinkSync(`/proc/self/fd/${fd}`)];
    } catch {
      return [];
    }
  });

fs.renameSync = (from, to) => {
  const isHeld = (path) =>
    path === nodePath.resolve(to) || path.startsWith(`${nodePath.resolve(from)}/`);
  if (openPaths().some(isHeld)) throw denied('rename');
  real.renameSync(from, to);
};

const killProcess = process.kill.bind(process);
process.kill = (pid, signal) => killProcess(pid, signal === 0 ? 0 : 'SIGKILL');
ChildProcess.prototype.kill = function kill() {
  return this.exitCode === null && this.signalCode === null && process.kill(this.pid);
};

syncBuiltinESMExports();
