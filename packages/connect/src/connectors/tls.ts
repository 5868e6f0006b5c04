/** The setting `tls`, as options of `node:tls`. */
import { z } from 'zod';

export type TlsSettings = Partial<Record<'ca' | 'cert' | 'key' | 'servername', string>>;

const pem = z
  .string()
  .includes('-----BEGIN', 'use PEM text, such as ${file:ca.pem}')
  .exactOptional();

export const TLS_SETTINGS: z.ZodType<TlsSettings> = z.strictObject({
  ca: pem,
  cert: pem,
  key: pem,
  servername: z.string().exactOptional(),
});
