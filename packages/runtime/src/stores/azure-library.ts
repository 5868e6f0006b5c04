/**
 * Microsoft's libraries. Only a node with a store in Azure loads this file. It becomes a bundle of its
 * own, so it must import nothing of Relevo: classes such as StoreError would exist twice.
 */
export {
  EnvironmentCredential,
  ManagedIdentityCredential,
  WorkloadIdentityCredential,
} from '@azure/identity';
export { ContainerClient, StorageSharedKeyCredential } from '@azure/storage-blob';

/**
 * The version of Azure's API that each request names. The library's own is its newest, which accounts
 * and emulators get months later. This one has all that the store meets: logins with Entra ID, the
 * errors of immutable blobs, and the cold tier.
 */
export const AZURE_API_VERSION = '2021-12-02';
