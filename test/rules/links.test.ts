/** Links into the repository resolve, as GitHub resolves them. Links to other sites are not followed. */
import { existsSync } from 'node:fs';
import { join, posix } from 'node:path';
import { expect, test } from 'vitest';
import { ROOT } from '../lib/paths.ts';
import { CODE_BLOCK, readPages } from './pages.ts';
import { readWorkspace } from './tidy-rules.ts';

const pages = readPages();

const slug = (heading: string): string =>
  heading
    .replaceAll(/\]\([^)]*\)/g, '')
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-');

function anchorsIn(page: string): string[] {
  const prose = page.replaceAll(CODE_BLOCK, '');
  const slugs = [...prose.matchAll(/^#{1,6} (.*)/gm)].map(([, heading]) => slug(heading));
  const numbered = slugs.map((name, index) => {
    const earlier = slugs.slice(0, index).filter((other) => other === name).length;
    return earlier === 0 ? name : `${name}-${earlier}`;
  });
  return [...numbered, ...[...prose.matchAll(/<a (?:id|name)="([^"]+)"/g)].map(([, id]) => id)];
}

/** `target` is a path from the root, with or without an anchor. */
function resolves(target: string): boolean {
  const [path, anchor] = decodeURIComponent(target).split('#');
  if (path.startsWith('../') || !existsSync(join(ROOT, path))) return false;
  const page = pages.get(path) ?? pages.get(posix.join(path, 'README.md'));
  return anchor === undefined || page === undefined || anchorsIn(page).includes(anchor);
}

function linksIn(path: string, page: string): string[] {
  const prose = page.replaceAll(CODE_BLOCK, '').replaceAll(/`[^`\n]*`/g, 'code');
  return [...prose.matchAll(/(?:\]\(|^\[[^\]^]+\]: |\b(?:src|srcset|href)=")([^\s)"]+)/gm)]
    .map(([, link]) => link)
    .filter((link) => !/^(?:https?|mailto):/.test(link))
    .map((link) => (link.startsWith('#') ? path + link : posix.join(posix.dirname(path), link)));
}

/** Messages name a page from the root, and a section by its anchor or by its heading in quotes. */
const mentionsIn = (text: string): string[] =>
  [
    ...text.matchAll(/\b((?:docs|deploy|packages)\/[\w/.-]+\.md)(?:#([\w-]+)|, \\?"([^"\\]+))?/g),
  ].map(([, path, anchor, heading = anchor]) => (heading ? `${path}#${slug(heading)}` : path));

/** A file names a section of the README beside it, or of the nearest one above. */
function readmeSectionsIn(path: string, text: string): string[] {
  let folder = posix.dirname(path);
  while (!pages.has(posix.join(folder, 'README.md'))) folder = posix.dirname(folder);
  return [...text.matchAll(/"([^"\n]+)" in README\.md/g)].map(([, heading]) =>
    posix.join(folder, `README.md#${slug(heading)}`),
  );
}

const broken = (path: string, targets: readonly string[]): string[] =>
  targets.filter((target) => !resolves(target)).map((target) => `${path}: ${target}`);

test('links and anchors in pages resolve', () => {
  expect([...pages].flatMap(([path, page]) => broken(path, linksIn(path, page)))).toEqual([]);
});

test('pages and sections that messages, alerts, dashboards and comments name exist', () => {
  const files = readWorkspace(ROOT, /\.(tsx?|mjs|json|md|proto|ya?ml|tpl|txt|service|sh|py)$/);
  const others = [...files].filter(
    ([path, text]) => text.includes('.md') && !path.startsWith('test/rules/'),
  );
  expect(
    others.flatMap(([path, text]) =>
      broken(path, [...mentionsIn(text), ...readmeSectionsIn(path, text)]),
    ),
  ).toEqual([]);
});

test.each([
  '[a](gone.md)',
  '[`a`](queues.md#gone)',
  '[a](#gone)',
  '[a](../../deploy#gone)',
  '![a](gone.png "title")',
  '<img src="gone.png">',
  '[a]: gone.md',
  'see docs/gone.md',
  'see deploy/README.md, "Gone"',
  'runbook_url: deploy/README.md#gone',
])('%s counts as broken', (text) => {
  expect(
    broken('', [...linksIn('docs/programming/http.md', text), ...mentionsIn(text)]),
  ).toHaveLength(1);
});

test('repeated headings are numbered, and comments in code are no headings', () => {
  expect(anchorsIn('# `a.b`, c\n```sh\n# d\n```\n## Ab c\n')).toEqual(['ab-c', 'ab-c-1']);
});
