import { ROOT } from '../lib/paths.ts';
import { readWorkspace } from './tidy-rules.ts';
import type { Files } from './tidy-rules.ts';

export const readPages = (): Files => readWorkspace(ROOT, /\.md$/);

/** Matches the path of a page of the manual. The other pages are for those who change Relevo. */
export const USERS_PAGE =
  /^(?:README|docs\/|deploy\/|packages\/(?:client|streams|connect|testing|examples|cli)\/README)/;

/** Matches a fenced code block, also in a list. */
export const CODE_BLOCK = /^ *(?<fence>`{3,})(?<language>\w*).*\n(?<code>[^]*?)^ *\k<fence>$/gm;

export const lineAt = (text: string, index: number): number =>
  text.slice(0, index).split('\n').length;
