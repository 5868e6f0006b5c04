/** The pages of the console. A part with a colon stands for any text, and a page's tab may follow its path. */
export const PAGE_PATHS = [
  '/',
  '/topics',
  '/topics/:topic',
  '/topics/:topic/records/:partition/:offset',
  // The Schema Registry API uses /schemas and /subjects.
  '/registry',
  '/registry/:subject',
  '/groups',
  '/groups/:group',
  '/queues',
  '/queues/:queue',
  '/streams',
  '/streams/:application',
  '/pipelines',
  '/pipelines/:pipeline',
  '/transactions',
  '/mqtt',
  '/mqtt/:client',
  '/operations',
  '/security',
] as const;

export type PagePath = (typeof PAGE_PATHS)[number];

/** Returns the page with the longest path that fits the parts of a URL's path. */
export const pageAt = (parts: readonly string[]): PagePath | undefined =>
  PAGE_PATHS.findLast((path) =>
    path
      .split('/')
      .slice(1)
      .every((part, at) => (part.startsWith(':') ? at < parts.length : part === (parts[at] ?? ''))),
  );
