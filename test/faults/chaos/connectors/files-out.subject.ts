import { localStore } from '../../../lib/servers/file-store.ts';
import type { StartSubject } from './subject.ts';
import { writtenFiles } from './written-files.ts';

export const start: StartSubject = (setting) =>
  writtenFiles(setting, localStore(setting.directory), 'jsonl');
