/** A name node and a data node from Maven's packages, with permissions on. */
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import { installed, librariesOf } from '../../interop/install.ts';
import { freePorts } from '../ports.ts';
import { startDaemon } from './daemon.ts';

export const HDFS = installed('hdfs', librariesOf('hdfs.xml'));

export async function startHdfs(directory: string) {
  if ('missing' in HDFS) throw new Error(`HDFS is missing: ${HDFS.missing}`);
  const ports = (await freePorts(3)).map(String);
  const [, url, downloads] = ports.map((port) => `http://127.0.0.1:${port}`);
  const home = mkdtempSync(join(directory, 'hdfs-'));
  const options = ['-Dfile.encoding=UTF-8', `-Djava.io.tmpdir=${home}`];
  const program = join(import.meta.dirname, 'Hdfs.java');
  return {
    ...(await startDaemon([...HDFS.command, ...options, program, home, ...ports], 'HDFS is up')),
    sink: (folder: string) => ({ kind: 'hdfs', url, user: 'relevo', path: `/data/${folder}` }),
    download: async (folder: string) =>
      (await fetch(`${downloads}/?/data/${encodeURIComponent(folder)}`)).text(),
  };
}
