import { startHdfs } from '../../../lib/servers/hdfs.ts';
import type { StartSubject } from './subject.ts';
import { writtenFiles } from './written-files.ts';

export const start: StartSubject = async (setting) =>
  writtenFiles(setting, await startHdfs(setting.directory), 'jsonl');
