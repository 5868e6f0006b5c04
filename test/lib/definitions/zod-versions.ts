import { readFileSync } from 'node:fs';
import { z } from 'zod';

/** Each minor version of zod that gives JSON Schema, in order. Add an alias to package.json before zod is updated. */
export const ZODS: [version: string, zod: typeof z][] = [];
for (const version of ['4.2', '4.3', '4.4', '4.5'])
  ZODS.push([version, ((await import(`zod-${version}`)) as { z: typeof z }).z]);
ZODS.push(['4.6', z]);

/** The texts of schemas, by the name of the construct and the version of zod. */
export const RECORDED = JSON.parse(
  readFileSync(new URL('zod-schemas.json', import.meta.url), 'utf8'),
) as Record<string, Record<string, string>>;
