/** Converts Azure's errors to StoreErrors. It leaves out Azure's messages, which can contain secret signatures. */
import { utf8Decode } from '@relevo/base/bytes';
import { errorMessageOf } from '@relevo/base/errors';
import { StoreError } from '@relevo/base/object-store';
import type { AzureAccount, EntraIdentity, AzureLogin } from './azure-account.ts';
import { objectNotFoundError } from './calls.ts';
import type { ObjectStoreResponse } from './store-http.ts';

const LOCKED = /^(BlobImmutableDueTo|LeaseIdMissing|SnapshotsPresent)/;
const CREATE = 'create the container, or correct archive.store';
const ADVICE = new Map([
  ['', 'that is no answer of Blob Storage: correct archive.azure.endpoint'],
  ['ContainerNotFound', CREATE],
  ['ContainerBeingDeleted', CREATE],
  [
    'BlobArchived',
    'rehydrate the object, and let no lifecycle rule move objects to the archive tier',
  ],
  ['AccountRequiresHttps', 'use https in the endpoint'],
  ['AccountIsDisabled', 'enable the storage account and its subscription'],
  ['KeyBasedAuthenticationNotPermitted', 'the account allows no keys: use an identity of Entra ID'],
]);

export function azureResponseToStoreError(
  { status, headers, body }: ObjectStoreResponse,
  account: AzureAccount,
): StoreError {
  const code = String(
    headers['x-ms-error-code'] ?? /<Code>(\w+)</.exec(utf8Decode(body))?.[1] ?? '',
  );
  const answer = `${new URL(account.endpoint).origin} answers ${status} ${code}`.trim();
  if (code === 'BlobNotFound') return objectNotFoundError();
  if (status === 416) return new StoreError('DAMAGED', answer);
  if (LOCKED.test(code)) {
    const advice = 'the object is locked while it has a retention, legal hold, lease or snapshot';
    return new StoreError('REFUSED', `${answer}; ${advice}`, { isLocked: true });
  }
  if (code === 'BlobBeingRehydrated')
    return new StoreError('UNAVAILABLE', `${answer}; wait until it has left the archive tier`);
  if (status >= 500 || status === 408 || status === 429 || code === 'Md5Mismatch')
    return new StoreError('UNAVAILABLE', `${answer}; check the store if this goes on`);
  const otherwise = [401, 403].includes(status)
    ? `${adviceFor(account.login)}, and check the account's firewall`
    : 'check archive.store, archive.azure.account and archive.azure.endpoint';
  return new StoreError('REFUSED', `${answer}; ${ADVICE.get(code) ?? otherwise}`);
}

/** Converts a failed token request to a StoreError. `AADSTS…` is the error code with which Entra ID refuses. */
export function entraTokenFailureToStoreError(error: unknown, identity: EntraIdentity): StoreError {
  const text = errorMessageOf(error);
  const refusal =
    /AADSTS\d+|ENOENT|EACCES|Identity not found|required parameter|EnvironmentCredential is unavailable/i.exec(
      text,
    )?.[0];
  const reason =
    refusal ?? /\bE[A-Z_]{4,15}\b|network_error|timeout/.exec(text)?.[0] ?? 'no valid answer';
  const toCheck = {
    'workload identity': 'AZURE_TENANT_ID, AZURE_CLIENT_ID and AZURE_FEDERATED_TOKEN_FILE',
    'service principal': 'AZURE_TENANT_ID, AZURE_CLIENT_ID, and the secret or certificate',
    'managed identity':
      'that the machine has one, and name it in AZURE_CLIENT_ID if it has several',
  }[identity];
  return new StoreError(
    refusal ? 'REFUSED' : 'UNAVAILABLE',
    `the ${identity} gets no token (${reason}); check ${toCheck}`,
  );
}

function adviceFor(login: AzureLogin): string {
  if (login.kind === 'entra')
    return `give the ${login.identity} the role Storage Blob Data Contributor`;
  return login.kind === 'key'
    ? `correct the key in ${login.variable} or this machine's clock`
    : `put a current SAS that may read, write, delete and list in ${login.variable}`;
}
