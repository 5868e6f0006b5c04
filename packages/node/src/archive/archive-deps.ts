import type { RestorePointCatalog } from '@relevo/archive/restore-point-catalog';
import type { ArchiveControllerDeps } from './controller-deps.ts';
import type { FolderHistory } from './folder-history.ts';

export interface ArchiveDeps extends ArchiveControllerDeps {
  readonly history: FolderHistory;
  readonly catalog: RestorePointCatalog;
  /** Called when a restore finds that objects have left the store, so that they are uploaded again. */
  readonly onMissingUploads: () => void;
}
