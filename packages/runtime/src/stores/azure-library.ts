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
