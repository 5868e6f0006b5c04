/** The setting `tls`, as options of `node:tls`. */
import { z } from 'zod';

export type ConnectorTlsSettings = Partial<Record<'ca' | 'cert' | 'key' | 'servername', string>>;

const pem = z
  .string()
  .includes('-----BEGIN', 'use PEM text, such as ${file:ca.pem}')
  .exactOptional();

export const CONNECTOR_TLS_SETTINGS_SCHEMA: z.ZodType<ConnectorTlsSettings> = z.strictObject({
  ca: pem,
  cert: pem,
  key: pem,
  servername: z.string().exactOptional(),
});
