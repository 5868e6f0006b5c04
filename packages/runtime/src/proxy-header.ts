/**
 * The PROXY protocol: a load balancer writes the addresses of the client's connection in front of its bytes.
 *
 *     version 1   PROXY TCP4 198.51.100.7 192.0.2.1 51234 9092\r\n      in all up to 107 bytes
 *                 PROXY UNKNOWN …\r\n
 *     version 2   signature (12 bytes), version and command, family, int16 length, addresses, more
 *
 * See https://www.haproxy.org/download/3.2/doc/proxy-protocol.txt
 */

export interface ProxiedAddresses {
  /** host:port of the client. */
  readonly peer: string;
  /** The host:port of the load balancer to which the client has connected. */
  readonly local: string;
}

export interface ProxyHeader {
  /** The size of the PROXY header, or 0 if the connection does not start with one. */
  readonly bytes: number;
  /** The addresses in the header. Undefined if there are none, as in a load balancer's health check. */
  readonly told: ProxiedAddresses | undefined;
}

const NONE: ProxyHeader = { bytes: 0, told: undefined };

const LINE_START = new TextEncoder().encode('PROXY ');
const LINE_BYTES_MAX = 107;
const LINE = /^PROXY (?:TCP4|TCP6) (\S+) (\S+) (\d{1,5}) (\d{1,5})$/;

const SIGNATURE = Uint8Array.of(13, 10, 13, 10, 0, 13, 10, 0x51, 0x55, 0x49, 0x54, 10);
const FIXED_BYTES = 16;
/** The size limit for a version 2 PROXY header. It leaves room for optional fields, such as TLS details. */
const HEADER_BYTES_MAX = 4096;
const LOCAL = 0x20;
const PROXY = 0x21;
const TCP4 = 0x11;
const TCP6 = 0x21;

/** Reads the first bytes of a connection. Undefined: more are needed. Throws an Error for a broken header. */
export function readProxyHeader(bytes: Uint8Array): ProxyHeader | undefined {
  if (startsLike(bytes, LINE_START)) return readLine(bytes);
  if (startsLike(bytes, SIGNATURE)) return readBinary(bytes);
  return NONE;
}

/** Whether `bytes` begins with `start`, or could once more bytes arrive. */
const startsLike = (bytes: Uint8Array, start: Uint8Array): boolean =>
  start.every((byte, at) => at >= bytes.length || bytes[at] === byte);

function readLine(bytes: Uint8Array): ProxyHeader | undefined {
  const end = bytes.subarray(0, LINE_BYTES_MAX).indexOf(10);
  if (end < 0 && bytes.length < LINE_BYTES_MAX) return undefined;
  const line = new TextDecoder().decode(bytes.subarray(0, Math.max(0, end - 1)));
  if (line.startsWith('PROXY UNKNOWN')) return { bytes: end + 1, told: undefined };
  const [, from, to, fromPort, toPort] = LINE.exec(line) ?? [];
  if (from === undefined || to === undefined || bytes[end - 1] !== 13) {
    throw new Error('a header of the PROXY protocol, version 1, is malformed');
  }
  const told = { peer: addressText(from, fromPort), local: addressText(to, toPort) };
  return { bytes: end + 1, told };
}

function readBinary(bytes: Uint8Array): ProxyHeader | undefined {
  if (bytes.length < FIXED_BYTES) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const command = view.getUint8(12);
  const family = view.getUint8(13);
  const size = FIXED_BYTES + view.getUint16(14);
  const addressBytes = family === TCP4 ? 4 : family === TCP6 ? 16 : 0;
  const isComplete = size >= FIXED_BYTES + 2 * addressBytes + (addressBytes === 0 ? 0 : 4);
  if ((command !== LOCAL && command !== PROXY) || !isComplete || size > HEADER_BYTES_MAX) {
    throw new Error('a header of the PROXY protocol, version 2, is malformed');
  }
  if (bytes.length < size) return undefined;
  if (command === LOCAL || addressBytes === 0) return { bytes: size, told: undefined };
  const addressAt = (at: number): string =>
    addressBytes === 4
      ? bytes.subarray(at, at + 4).join('.')
      : Array.from({ length: 8 }, (_, part) => view.getUint16(at + 2 * part).toString(16)).join(
          ':',
        );
  const ports = FIXED_BYTES + 2 * addressBytes;
  return {
    bytes: size,
    told: {
      peer: addressText(addressAt(FIXED_BYTES), view.getUint16(ports)),
      local: addressText(addressAt(FIXED_BYTES + addressBytes), view.getUint16(ports + 2)),
    },
  };
}

/** host:port, for an IPv6 address with brackets. */
export const addressText = (host: string, port: number | string | undefined): string =>
  host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;

/** Normalizes an IP address: strips brackets, and turns the IPv4-mapped `::ffff:127.0.0.1` into `127.0.0.1`. */
export const normalizeIpAddress = (host = 'unknown'): string =>
  host.replaceAll(/^\[?(::ffff:(?=\d+\.))?|]$/g, '');
