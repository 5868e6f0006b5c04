/** The settings of Azure Blob Storage. Keys and tokens come from the environment, as they do for S3. */
import { oneOfSettingSchema, textSettingSchema } from './setting-types.ts';
import type { SettingDefinitions } from './setting-types.ts';

export const azureSettingDefinitions = {
  'archive.azure.account': {
    schema: textSettingSchema()
      .trim()
      .regex(/^([a-z\d]{3,24})?$/, { error: 'must be 3 to 24 lower-case letters and digits' })
      .default(''),
    text:
      'The storage account of an `azure://` store. Without this setting, that of ' +
      '`AZURE_STORAGE_CONNECTION_STRING` or `AZURE_STORAGE_ACCOUNT` is used.',
  },
  'archive.azure.endpoint': {
    schema: textSettingSchema()
      .trim()
      .refine(
        (given) => given === '' || (/^https?:\/\/[^@?#\s]+$/i.test(given) && URL.canParse(given)),
        { error: 'must be a URL with http or https, without a login or a SAS token' },
      )
      .default(''),
    text:
      "The URL of the account's Blob service, if it is neither in Azure's public cloud nor in the " +
      'connection string.',
  },
  'archive.azure.credentials': {
    schema: oneOfSettingSchema('environment', 'managed-identity').default('environment'),
    text:
      'How a node logs in to Azure. `environment` takes a connection string, key, SAS token, ' +
      "workload identity or service principal from Azure's usual variables. `managed-identity` " +
      'asks the machine.',
  },
} satisfies SettingDefinitions;
