/** A cluster as an earlier version has left it on disk. */
export interface OldReleaseClusterData {
  readonly topic: string;
  readonly partition: number;
  readonly offset: number | undefined;
}

/** The data directories that an earlier release wrote, with their expected records. Read from `test/upgrade`. */
export interface OldReleaseRecording {
  readonly commit: string;
  /** `broker-1/orders-0/…` → content in base64. */
  readonly files: Readonly<Record<string, string>>;
  readonly records: readonly (OldReleaseClusterData & { readonly value: string | null })[];
  /** The offsets of the group `readers`. */
  readonly committed?: readonly OldReleaseClusterData[];
  /** True if the saved data has transactions. All nodes then start as the current version, which supports them. */
  readonly hasDelivery?: boolean;
}
