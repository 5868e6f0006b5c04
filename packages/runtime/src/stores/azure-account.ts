/**
 * Finds the endpoint and credentials of an Azure storage account. Broker settings take precedence
 * over the connection string, and that over other AZURE_* variables. Only the first credentials
 * found are used, even if Azure rejects them.
 */
import { StoreError } from '@relevo/base/object-store';

export interface AzureAccountOptions {
  /** The name of the storage account. If empty, it comes from the environment variables. */
  readonly account: string;
  /** The URL of the Blob service. If empty, it comes from the connection string, or defaults to public Azure. */
  readonly endpoint: string;
  readonly credentials: 'environment' | 'managed-identity';
  readonly variables: NodeJS.ProcessEnv;
}

/** The ways to authenticate with Microsoft Entra ID. The Azure SDK reads the details from environment variables. */
export type EntraIdentity = 'workload identity' | 'service principal' | 'managed identity';

export type AzureLogin =
  | { readonly kind: 'key' | 'sas'; readonly secret: string; readonly variable: string }
  | { readonly kind: 'entra'; readonly identity: EntraIdentity };

export interface AzureAccount {
  readonly name: string;
  /** The URL of the Blob service, without `/` at its end. */
  readonly endpoint: string;
  readonly login: AzureLogin;
}

const CONNECTION = 'AZURE_STORAGE_CONNECTION_STRING';
/** What `UseDevelopmentStorage=true` stands for. Microsoft publishes this key of its emulator. */
const EMULATOR =
  'AccountName=devstoreaccount1;BlobEndpoint=http://127.0.0.1:10000/devstoreaccount1;' +
  'AccountKey=Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==';

/** Resolves the account, or throws a StoreError REFUSED. The message quotes no values, which may be secret. */
export function resolveAzureAccount(options: AzureAccountOptions): AzureAccount {
  const valueOf = (variable: string): string => options.variables[variable]?.trim() ?? '';
  const isManaged = options.credentials === 'managed-identity';
  const fields = fieldsOf(isManaged ? '' : valueOf(CONNECTION));
  const login: AzureLogin = isManaged
    ? { kind: 'entra', identity: 'managed identity' }
    : loginOf(fields, valueOf);
  const name = options.account || fields.get('accountname') || valueOf('AZURE_STORAGE_ACCOUNT');
  if (name !== (fields.get('accountname') ?? name))
    refuse(`${CONNECTION} is for another account than archive.azure.account; remove one of them`);
  const given = options.endpoint || fields.get('blobendpoint');
  if ((!given || login.kind === 'key') && !/^[a-z\d]{3,24}$/.test(name))
    refuse('set archive.azure.account or AZURE_STORAGE_ACCOUNT to the name of the storage account');
  const protocol = fields.get('defaultendpointsprotocol') ?? 'https';
  const suffix = fields.get('endpointsuffix') ?? 'core.windows.net';
  const endpoint = (given || `${protocol}://${name}.blob.${suffix}`).replace(/\/+$/, '');
  if (!/^https?:\/\/[^@?#=\s]+$/i.test(endpoint) || !URL.canParse(endpoint))
    refuse(`the endpoint in ${CONNECTION} must be a URL with http or https, without a SAS token`);
  if (login.kind === 'entra' && !/^https:/i.test(endpoint))
    refuse(`a ${login.identity} needs https in archive.azure.endpoint`);
  return { name, endpoint, login };
}

function loginOf(fields: Map<string, string>, valueOf: (variable: string) => string): AzureLogin {
  const secrets = [
    ['key', CONNECTION, fields.get('accountkey')],
    ['sas', CONNECTION, fields.get('sharedaccesssignature')],
    ['key', 'AZURE_STORAGE_KEY', valueOf('AZURE_STORAGE_KEY')],
    ['sas', 'AZURE_STORAGE_SAS_TOKEN', valueOf('AZURE_STORAGE_SAS_TOKEN')],
  ] as const;
  for (const [kind, variable, secret] of secrets) if (secret) return { kind, variable, secret };
  if (valueOf('AZURE_FEDERATED_TOKEN_FILE'))
    return { kind: 'entra', identity: 'workload identity' };
  if (valueOf('AZURE_CLIENT_SECRET') || valueOf('AZURE_CLIENT_CERTIFICATE_PATH'))
    return { kind: 'entra', identity: 'service principal' };
  return refuse(
    valueOf(CONNECTION)
      ? `${CONNECTION} has no AccountKey or SharedAccessSignature; in a shell, put it in quotes`
      : `there are no credentials; set ${CONNECTION}, AZURE_STORAGE_KEY or AZURE_STORAGE_SAS_TOKEN, ` +
          'give the pod a workload identity, or set archive.azure.credentials to managed-identity',
  );
}

/** The fields of a connection string (`Name=value;…`), by their names in lower case. */
function fieldsOf(connection: string): Map<string, string> {
  const text = /^UseDevelopmentStorage=true;?$/i.test(connection) ? EMULATOR : connection;
  return new Map(
    [...text.matchAll(/(\w+)=([^;"']+)/g)].map(([, name = '', value = '']) => [
      name.toLowerCase(),
      value.trim(),
    ]),
  );
}

function refuse(message: string): never {
  throw new StoreError('REFUSED', message);
}
