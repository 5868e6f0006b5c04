/** The settings that only some S3 vendors or bucket policies need. */
import { oneOf, text, type Fields } from './setting-types.ts';

export const s3Fields: Fields<S3Config> = {
  'archive.s3.addressing.style': oneOf('auto', 'path', 'virtual').default('auto'),
  'archive.s3.kms.key.id': text()
    .trim()
    .regex(/^[\w:/.-]*$/, { error: 'must be the id, ARN or alias of a KMS key' })
    .default(''),
};

export interface S3Config {
  /**
   * Where a request names the bucket: `virtual` in the host name, `path` in the path. `auto` is
   * `virtual` without an endpoint and for Alibaba and Tencent, otherwise `path`. Default: auto.
   */
  readonly 'archive.s3.addressing.style': 'auto' | 'path' | 'virtual';
  /**
   * The id, ARN or alias of the KMS key with which the store encrypts new objects. Without this
   * setting, the bucket's default encryption applies. Default: none.
   */
  readonly 'archive.s3.kms.key.id': string;
}
