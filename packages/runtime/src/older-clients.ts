/** Refuses the SDKs and command lines that brokers no longer serve. They name their version in `user-agent`. */
import { ApiError } from '@relevo/base/errors';

const OLDER_CLIENT = / relevo\/(0\.[1-4]\.\d+) grpc-node-js\//;

export function checkClientVersion(userAgent: string | undefined): void {
  const version = OLDER_CLIENT.exec(userAgent ?? '')?.[1];
  if (version === undefined) return;
  throw new ApiError(
    'UNSUPPORTED_VERSION',
    `this client has version ${version} of Relevo, and the brokers need 0.5 or later: upgrade it`,
  );
}
