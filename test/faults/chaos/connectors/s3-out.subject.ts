import { startMinio } from '../../../lib/servers/minio.ts';
import type { StartSubject } from './subject.ts';
import { writtenFiles } from './written-files.ts';

export const start: StartSubject = async (setting) =>
  writtenFiles(setting, await startMinio(setting.directory), 'parquet');
