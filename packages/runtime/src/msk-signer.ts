/** Signs logins to Amazon MSK with Signature Version 4. */
import type { MirrorSourceCredentialProviders } from '@relevo/domain/source-logins';
import { Sha256 } from '@smithy/core/checksum';
import { SignatureV4 } from '@smithy/signature-v4';
import { defaultAwsCredentials } from './stores/s3-signer.ts';
import { ObjectStoreHttpsAgent } from './stores/store-agent.ts';

const VALID_SECONDS = 900;

/** This machine's AWS credentials. They are cached, so that the IAM role is not assumed anew for each connection. */
let own: ReturnType<typeof defaultAwsCredentials> | undefined;

export const signForMsk: MirrorSourceCredentialProviders['signForMsk'] = async ({
  host,
  region,
  wallMs,
  keys,
}) => {
  const credentials =
    keys ?? (own ??= defaultAwsCredentials(region, new ObjectStoreHttpsAgent({})));
  const signer = new SignatureV4({ service: 'kafka-cluster', region, credentials, sha256: Sha256 });
  const { query = {} } = await signer.presign(
    {
      method: 'GET',
      protocol: 'https:',
      hostname: host,
      path: '/',
      headers: { host },
      query: { Action: 'kafka-cluster:Connect' },
    },
    { expiresIn: VALID_SECONDS, signingDate: new Date(wallMs) },
  );
  return query;
};
