import { fromGoProxy, required, unpackedDebian } from '../../../interop/install.ts';

/** The path of the toxiproxy server. */
export const toxiproxy = (): string =>
  required('toxiproxy', fromGoProxy('github.com/Shopify/toxiproxy/v2/cmd/server', 'v2.13.0'))[0];

/** The directory of libfaketime's libraries, for Debian containers on this CPU architecture. */
export function libfaketime(): string {
  const machine = process.arch === 'arm64' ? 'aarch64' : 'x86_64';
  const folder = `usr/lib/${machine}-linux-gnu/faketime`;
  return required('libfaketime', unpackedDebian(folder, 'libfaketime'))[0];
}
