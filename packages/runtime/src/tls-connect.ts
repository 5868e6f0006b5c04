/** TLS for connections that this process opens. */
import { isIP } from 'node:net';
import type { Socket } from 'node:net';
import { connect } from 'node:tls';
import type { ConnectionOptions, TLSSocket } from 'node:tls';

/** Does the handshake on a connection to `host`. Rejects with an Error that says what to do. */
export type TlsConnect = (socket: Socket, host: string) => Promise<TLSSocket>;

const UNKNOWN_CA = 'give the client the certificate of the CA that has signed it (tls.ca, or --ca)';
const ADVICE: readonly (readonly [code: RegExp, advice: string])[] = [
  [
    /UNABLE_TO|SELF_SIGNED|CERT_SIGNATURE/,
    `the broker's certificate is from an unknown CA: ${UNKNOWN_CA}`,
  ],
  [/ALTNAME/, "connect to a name that is in the broker's certificate, or add this one to it"],
  [/CERT_HAS_EXPIRED/, "renew the broker's certificate"],
  [/WRONG_VERSION|PACKET_LENGTH/, 'this port does not speak TLS: use another one, or turn TLS off'],
];

export const tlsConnect =
  (options: ConnectionOptions): TlsConnect =>
  (socket, host) =>
    new Promise((resolve, reject) => {
      const named = isIP(host) === 0 && { servername: host };
      const secure = connect({ ...named, ...options, socket, host, ALPNProtocols: ['h2'] });
      secure.once('secureConnect', () => resolve(secure));
      secure.on('error', (error: NodeJS.ErrnoException & { readonly reason?: string }) => {
        const advice = ADVICE.find(([code]) => code.test(error.code ?? ''))?.[1];
        const reason = `TLS failed (${error.reason ?? error.message})`;
        reject(advice === undefined ? error : new Error(`${reason}: ${advice}`, { cause: error }));
      });
    });
