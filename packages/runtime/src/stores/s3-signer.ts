/** Amazon's libraries for credentials and signatures. Only a node that needs them loads this file. */
import type { Agent } from 'node:https';
import { defaultProvider } from '@aws-sdk/credential-provider-node';
import { errorMessageOf } from '@relevo/base/errors';
import { StoreError } from '@relevo/base/object-store';
import { Sha256 } from '@smithy/core/checksum';
import { SignatureV4 } from '@smithy/signature-v4';
import type { SignatureV4Init } from '@smithy/signature-v4';

const CREDENTIALS_TIMEOUT_MS = 10_000;

export type S3RequestSigner = Pick<SignatureV4, 'sign'>;

export function createS3RequestSigner(region: string, httpsAgent: Agent): S3RequestSigner {
  const credentials = defaultAwsCredentials(region, httpsAgent);
  return new SignatureV4({
    service: 's3',
    region,
    credentials,
    sha256: Sha256,
    uriEscapePath: false,
  });
}

/** Returns a provider of this machine's AWS credentials. It caches them, and renews temporary ones in time. */
export function defaultAwsCredentials(
  region: string,
  httpsAgent: Agent,
): SignatureV4Init['credentials'] {
  const requestHandler = {
    httpsAgent,
    requestTimeout: CREDENTIALS_TIMEOUT_MS,
    throwOnRequestTimeout: true,
  };
  const provider = defaultProvider({ ignoreCache: true, clientConfig: { requestHandler } });
  return () =>
    provider({ callerClientConfig: { region: async () => region } }).catch((error: unknown) => {
      throw new StoreError(
        'REFUSED',
        `there are no credentials (${errorMessageOf(error)}); set AWS_ACCESS_KEY_ID and ` +
          'AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give the machine or pod a role',
      );
    });
}
