/** The Node.js implementations of the client's network, clock and other I/O, used by `Relevo.connect`. */
import { createSecureContext } from 'node:tls';
import type { ConnectionOptions, SecureContext } from 'node:tls';
import { errorMessageOf } from '@relevo/base/errors';
import { VERSION } from '@relevo/base/version';
import { ClientTimers, CryptoRandom, SystemClock } from '@relevo/runtime/clock';
import { compressionCodecs } from '@relevo/runtime/compression';
import { crc32c } from '@relevo/runtime/crc32c';
import { cryptography } from '@relevo/runtime/cryptography';
import { GrpcDialer } from '@relevo/runtime/grpc-dialer';
import { createLogger } from '@relevo/runtime/logger';
import type { LogLevel } from '@relevo/runtime/logger';
import { detectNonGrpcProtocol } from '@relevo/runtime/other-protocol';
import { tlsConnect } from '@relevo/runtime/tls-connect';
import type { ClientPorts } from '@relevo/client-connection/client-ports';
import { RelevoError } from '@relevo/client-connection/errors';
import { loggerWithFields } from './client-logger.ts';
import type { ClientLogger } from './client-logger.ts';
import type { ConnectionSecurity } from './security/connection-options.ts';
import { createAuthorizationHeaderFactory } from './security/login.ts';

export interface ClientPortsOptions extends ConnectionSecurity {
  readonly clientId: string;
  /** How long one attempt to connect may take. */
  readonly connectMs?: number;
  readonly logger?: ClientLogger | undefined;
  readonly logLevel?: LogLevel | undefined;
}

export function createClientPorts(options: ClientPortsOptions): ClientPorts {
  const { clientId, tls, sasl } = options;
  const base = options.logger ?? createLogger({ level: options.logLevel ?? 'info' });
  const logger = loggerWithFields(base, { client: clientId });
  const ports = { clock: new SystemClock(), random: new CryptoRandom(), cryptography };
  const handshake = tls && tlsConnect({ secureContext: contextOf(tls), ...tls });
  return {
    ...ports,
    timers: new ClientTimers(),
    transport: new GrpcDialer({
      userAgent: `${clientId} relevo/${VERSION}`,
      clientId,
      connectMs: options.connectMs,
      tls: handshake,
      onCallLimit: (broker, facts) =>
        logger.warn('calls wait, because the connection has as many open as the broker allows', {
          broker,
          ...facts,
          advice:
            'close the consumers and producers that you no longer use, or raise max.calls.per.connection',
        }),
      login: sasl && createAuthorizationHeaderFactory(sasl, ports),
    }),
    otherProtocolAt: (address) => detectNonGrpcProtocol(address, handshake),
    logger,
    crc32c,
    codecs: compressionCodecs,
  };
}

function contextOf(tls: ConnectionOptions): SecureContext {
  try {
    return createSecureContext(tls);
  } catch (cause) {
    throw new RelevoError(
      'INVALID_ARGUMENT',
      `the certificate or key in tls cannot be used: ${errorMessageOf(cause)}`,
      { cause },
    );
  }
}
