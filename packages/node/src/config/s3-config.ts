/** The settings that only some S3 vendors or bucket policies need. */
import { oneOfSettingSchema, textSettingSchema } from './setting-types.ts';
import type { SettingDefinitions } from './setting-types.ts';

export const s3SettingDefinitions = {
  'archive.s3.addressing.style': {
    schema: oneOfSettingSchema('auto', 'path', 'virtual').default('auto'),
    text:
      'Where a request names the bucket: `virtual` in the host name, `path` in the path. `auto` is ' +
      '`virtual` without an endpoint and for Alibaba and Tencent, otherwise `path`.',
  },
  'archive.s3.kms.key.id': {
    schema: textSettingSchema()
      .trim()
      .regex(/^[\w:/.-]*$/, { error: 'must be the id, ARN or alias of a KMS key' })
      .default(''),
    text:
      'The id, ARN or alias of the KMS key with which the store encrypts new objects. Without this ' +
      "setting, the bucket's default encryption applies.",
  },
} satisfies SettingDefinitions;
