/** Serves the web console's static files. Other paths get index.html, because the console is a single-page app. */
import { extname } from 'node:path';
import { gzipSync } from 'node:zlib';
import type { FastifyReply } from 'fastify';
import type { HttpApiServerDeps } from './call.ts';
import { HttpError } from './problems.ts';
import { brokerUrls } from './sites.ts';

const TYPES: Readonly<Record<string, string>> = {
  '.html': 'text/html',
  '.js': 'text/javascript',
  '.css': 'text/css',
  '.svg': 'image/svg+xml',
};
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
].join('; ');

export function createConsoleFileHandler(
  files: ReadonlyMap<string, Uint8Array>,
  deps: HttpApiServerDeps,
): (path: string, reply: FastifyReply) => FastifyReply {
  const zipped = new Map<string, Uint8Array>();
  return (path, reply) => {
    // The names of assets change with their content, so browsers may cache them for good.
    const isAsset = path.startsWith('/assets/');
    const name = isAsset || files.has(path) ? path : '/index.html';
    const bytes = files.get(name);
    if (bytes === undefined) {
      throw new HttpError(
        404,
        files.size === 0
          ? 'the console is not built: run npm run build'
          : 'the console has no such file: load the page again',
        'RESOURCE_NOT_FOUND',
      );
    }
    const urls = brokerUrls(deps).map(({ url }) => url);
    void reply.headers({
      'content-type': `${TYPES[extname(name)] ?? 'text/plain'}; charset=utf-8`,
      'cache-control': isAsset ? 'max-age=31536000, immutable' : 'no-cache',
      'content-security-policy': `${POLICY}; connect-src 'self' ${urls.join(' ')}`,
      vary: 'origin, accept-encoding',
    });
    if (!/\bgzip\b(?!;\s*q=0(?!\.\d*[1-9]))/.test(reply.request.headers['accept-encoding'] ?? ''))
      return reply.send(bytes);
    if (!zipped.has(name)) zipped.set(name, gzipSync(bytes));
    return reply.header('content-encoding', 'gzip').send(zipped.get(name));
  };
}
