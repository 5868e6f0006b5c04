import type { RegistryAnswer, RegistryRequest } from './registry-get.ts';

/** The I/O with which a mirror gets short-lived credentials (OAuth or AWS IAM) for its source cluster. */
export interface MirrorSourceCredentialProviders {
  /** Posts a URL-encoded form to a token endpoint. Redirects are not followed. */
  readonly postForm: (request: RegistryRequest, form: string) => Promise<RegistryAnswer>;
  /** Signs an IAM login to Amazon MSK (`kafka-cluster:Connect`), and returns the signed query parameters. */
  readonly signForMsk: (request: MskIamLoginRequest) => Promise<Readonly<Record<string, unknown>>>;
}

export interface MskIamLoginRequest {
  readonly host: string;
  readonly region: string;
  readonly wallMs: number;
  /** Without keys, the request is signed with the AWS identity of this machine. */
  readonly keys: AwsKeys | undefined;
}

interface AwsKeys {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken: string;
}
