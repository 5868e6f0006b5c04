/**
 * With NODE_EXTRA_CA_CERTS, each start of Node.js takes a tenth of a second longer. Tests start thousands of
 * processes that reach only loopback, so only installations get the variable.
 */
const KEPT = 'EXTRA_CA_CERTS_FOR_DOWNLOADS';

/** Takes the variable from the processes that this one starts. */
export function dropExtraAuthorities(): void {
  const file = process.env['NODE_EXTRA_CA_CERTS'];
  if (file !== undefined) process.env[KEPT] = file;
  delete process.env['NODE_EXTRA_CA_CERTS'];
}

export const environmentForDownloads = (): NodeJS.ProcessEnv => ({
  NODE_EXTRA_CA_CERTS: process.env[KEPT],
  ...process.env,
});
