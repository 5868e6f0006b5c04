/** The `tls` and `sasl` options, modelled on those of KafkaJS. Error messages never show their secrets. */
import type { ConnectionOptions } from 'node:tls';
import { RelevoError } from '@relevo/client-connection/errors';
import { checkOptionNames, checkedChoice } from '@relevo/client-connection/options';

export type SaslOptions = (
  | {
      /** Default: scram-sha-256, which never sends the password. */
      readonly mechanism?: 'scram-sha-256' | 'scram-sha-512' | 'plain';
      readonly username: string;
      readonly password: string;
    }
  | {
      readonly mechanism: 'oauthbearer';
      /** Returns a JSON Web Token. It is called again before that expires. */
      readonly oauthBearerProvider: () => Promise<{ readonly value: string }>;
    }
) & {
  /** Sends a plain password or a token without TLS. The broker needs `sasl.plaintext.secrets.allowed`. Default: false. */
  readonly allowPlaintext?: boolean;
};

export interface SecurityOptions {
  /**
   * True: TLS with the CAs that Node.js trusts. Or options of `tls.connect`: `ca` for your own CA, `cert` and `key` to log
   * in with a certificate. Default: false.
   */
  readonly tls?: boolean | ConnectionOptions | undefined;
  /** Another name for `tls`. */
  readonly ssl?: boolean | ConnectionOptions | undefined;
  /**
   * `{ username, password }`, with the `mechanism` scram-sha-256 (default), scram-sha-512 or plain; or
   * `{ mechanism: 'oauthbearer', oauthBearerProvider }`. Default: no authentication.
   */
  readonly sasl?: SaslOptions | undefined;
}

export interface ConnectionSecurity {
  readonly tls?: ConnectionOptions | undefined;
  readonly sasl?: SaslOptions | undefined;
}

export function checkedConnectionSecurity({ tls, ssl, sasl }: SecurityOptions): ConnectionSecurity {
  demand(
    tls === undefined || ssl === undefined,
    'tls and ssl are two names for one option: give only one of them',
  );
  const given = tls ?? ssl ?? false;
  demand(
    typeof given === 'boolean' || typeof given === 'object',
    'tls must be true, false or an object such as { ca }',
  );
  const options = given === true ? {} : given || undefined;
  for (const name of ['ca', 'cert', 'key'] as const) {
    const isPem = [options?.[name]]
      .flat()
      .every((one) => typeof one !== 'string' || one.includes('-----BEGIN'));
    demand(
      isPem,
      `tls.${name} must be the content of a PEM file, not its path: read it with readFileSync`,
    );
  }
  demand(
    (options?.cert === undefined) === (options?.key === undefined),
    'tls.cert and tls.key belong together: give both',
  );
  return {
    tls: options,
    sasl: sasl === undefined ? undefined : checkedSasl(sasl, options !== undefined),
  };
}

function checkedSasl(given: SaslOptions, hasTls: boolean): SaslOptions {
  demand(
    typeof given === 'object' && given !== null && !Array.isArray(given),
    'sasl must be an object such as { username, password }',
  );
  checkOptionNames('login (sasl)', given, {
    mechanism: true,
    username: true,
    password: true,
    oauthBearerProvider: true,
    allowPlaintext: true,
  });
  const asked = String(given.mechanism ?? 'scram-sha-256').toLowerCase();
  const mechanism = checkedChoice('sasl.mechanism', asked, [
    'scram-sha-256',
    'scram-sha-512',
    'plain',
    'oauthbearer',
  ]);
  const sasl = { ...given, mechanism } as SaslOptions;
  if (sasl.mechanism === 'oauthbearer') {
    demand(
      typeof sasl.oauthBearerProvider === 'function',
      'sasl.oauthBearerProvider must be a function that returns { value: TOKEN }',
    );
  } else {
    for (const name of ['username', 'password'] as const)
      demand(
        typeof sasl[name] === 'string' && sasl[name] !== '',
        `sasl.${name} must be a non-empty string`,
      );
    demand(
      mechanism !== 'plain' || !sasl.username.includes(':'),
      'a user with a colon in its name cannot use plain: use scram-sha-256',
    );
  }
  demand(
    hasTls || mechanism.startsWith('scram') || sasl.allowPlaintext === true,
    `${mechanism} would send a secret without TLS: set tls, use SCRAM, or set sasl.allowPlaintext`,
  );
  return sasl;
}

function demand(holds: boolean, message: string): void {
  if (!holds) throw new RelevoError('INVALID_ARGUMENT', message);
}
