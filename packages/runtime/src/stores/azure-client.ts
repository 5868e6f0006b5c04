/**
 * Sets up the Azure SDK's blob client. The SDK builds and signs requests, but they are sent through
 * our `ObjectStoreHttpClient`, so that timeouts, retries and proxies work as they do for S3.
 */
import { Agent as HttpAgent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { Readable } from 'node:stream';
import type { TokenCredential } from '@azure/identity';
import type { ContainerClient, IHttpClient } from '@azure/storage-blob';
import { utf8Decode } from '@relevo/base/bytes';
import { StoreError } from '@relevo/base/object-store';
import type { AzureAccount, EntraIdentity } from './azure-account.ts';
import { azureResponseToStoreError, entraTokenFailureToStoreError } from './azure-errors.ts';
import type { ObjectStoreHttpClient } from './store-http.ts';

const TOKEN_TIMEOUT_MS = 15_000;
/** The variables that replace the plain HTTP address of Azure's metadata service. */
const IDENTITY_ENDPOINTS = [
  'IDENTITY_ENDPOINT',
  'MSI_ENDPOINT',
  'AZURE_POD_IDENTITY_AUTHORITY_HOST',
];
/**
 * A dummy proxy, which is never contacted because each client has its own agent or transport.
 * Without it, the Azure SDK would parse HTTPS_PROXY itself, and fail if that has no scheme.
 */
const UNUSED_PROXY = { host: 'http://127.0.0.1', port: 0 };

/** Loads the library, and makes no request. Each call of the client needs an `abortSignal`. */
export async function openAzureBlobContainer(
  name: string,
  account: AzureAccount,
  http: ObjectStoreHttpClient,
): Promise<ContainerClient> {
  const {
    AZURE_API_VERSION,
    ContainerClient: Client,
    StorageSharedKeyCredential,
  } = await import('./azure-library.ts');
  const { login, endpoint } = account;
  const url = `${endpoint}/${name}`;
  const options = {
    // The library's types lack this option, but it hands it to the code that builds each request.
    version: AZURE_API_VERSION,
    httpClient: transport(account, http),
    retryOptions: { maxTries: 1 },
    proxyOptions: UNUSED_PROXY,
  };
  if (login.kind === 'entra') return new Client(url, tokensOf(login.identity, http), options);
  return login.kind === 'key'
    ? new Client(url, new StorageSharedKeyCredential(account.name, login.secret), options)
    : new Client(`${url}?${login.secret.replace(/^.*\?/, '')}`, undefined, options);
}

/** Sends the Azure library's requests through `ObjectStoreHttpClient`. Failed responses are thrown as StoreErrors. */
const transport = (account: AzureAccount, http: ObjectStoreHttpClient): IHttpClient => ({
  async sendRequest(request) {
    const signal = request.abortSignal as AbortSignal;
    const content: unknown = request.body;
    const signed = {
      url: new URL(request.url),
      method: request.method,
      headers: request.headers.toJson(),
      parts: content instanceof Readable ? ((await content.toArray()) as Uint8Array[]) : [],
    };
    const {
      status,
      body,
      headers: received,
    } = await http.withRetries(
      signal,
      () => http.send(signed, signal),
      async (response) => {
        // Require Azure's request id header, so that a 200 from some other web server is an error.
        if (response.status < 300 && 'x-ms-request-id' in response.headers) return response;
        throw azureResponseToStoreError(response, account);
      },
    );
    if (signed.url.searchParams.get('comp') === 'list') checkListingIsWhole(body);
    // Azure's library does not export its headers class, so clone an instance and empty it.
    const headers = request.headers.clone();
    for (const name of headers.headerNames()) headers.remove(name);
    for (const [name, value] of Object.entries(received)) headers.set(name, String(value));
    // Infinity stands for every status.
    const streamed = request.streamResponseStatusCodes;
    return streamed?.has(status) || streamed?.has(Infinity)
      ? { request, status, headers, readableStreamBody: Readable.from([body]) }
      : { request, status, headers, bodyAsText: utf8Decode(body) };
  },
});

/** Azure's library would take a listing that breaks off, or any other text, for the end of the folder. */
function checkListingIsWhole(body: Uint8Array): void {
  if (utf8Decode(body).trimEnd().endsWith('</EnumerationResults>')) return;
  throw new StoreError(
    'UNAVAILABLE',
    'the listing breaks off; check the store and any proxy in front of it',
  );
}

/** Gets tokens from Entra ID. The Azure client caches each one, and asks again before it expires. */
const tokensOf = (identity: EntraIdentity, http: ObjectStoreHttpClient): TokenCredential => ({
  async getToken(scopes) {
    const abortSignal = AbortSignal.timeout(TOKEN_TIMEOUT_MS);
    try {
      const credential = await credentialOf(identity, http);
      // Enforce the timeout here: some credentials ignore the signal, and would block all requests.
      return await new Promise((resolve, reject) => {
        abortSignal.addEventListener('abort', () => reject(abortSignal.reason));
        credential.getToken(scopes, { abortSignal }).then(resolve, reject);
      });
    } catch (error) {
      throw entraTokenFailureToStoreError(error, identity);
    }
  },
});

async function credentialOf(
  identity: EntraIdentity,
  http: ObjectStoreHttpClient,
): Promise<TokenCredential> {
  const { EnvironmentCredential, ManagedIdentityCredential, WorkloadIdentityCredential } =
    await import('./azure-library.ts');
  // Turn off instance discovery: it calls Azure's public cloud, which a private one cannot reach.
  const options = {
    agent: http.tlsAgent,
    proxyOptions: UNUSED_PROXY,
    disableInstanceDiscovery: true,
  };
  if (identity === 'workload identity') return new WorkloadIdentityCredential(options);
  if (identity === 'service principal') return new EnvironmentCredential(options);
  const clientId = process.env['AZURE_CLIENT_ID'];
  // A managed identity's endpoint is local. A proxy would see the token, or get its own machine's.
  const endpoint = IDENTITY_ENDPOINTS.map((name) => process.env[name]).find(Boolean);
  const agent = endpoint?.startsWith('https:') ? new HttpsAgent() : new HttpAgent();
  return new ManagedIdentityCredential({
    agent,
    proxyOptions: UNUSED_PROXY,
    ...(clientId && { clientId }),
  });
}
