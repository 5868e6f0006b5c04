import { createRequire } from 'node:module';
import type * as lz4 from 'lz4-napi';
import type * as snappy from 'snappy';

/**
 * Loads a package with native code, in a way that users' bundlers do not follow. Returns undefined
 * if the package is not installed or has no binary for this platform. That is no error, because
 * native code only adds speed.
 */
export function tryLoadNativeLibrary<Name extends keyof NativeLibraries>(
  name: Name,
): NativeLibraries[Name] | undefined {
  try {
    const library = createRequire(import.meta.url)(name) as NativeLibraries[Name];
    return HAS_OUR_API[name](library) ? library : undefined;
  } catch {
    return undefined;
  }
}

interface NativeLibraries {
  'lz4-napi': typeof lz4;
  snappy: typeof snappy;
}

/** Checks each native library's API, because a bundle may find an old version in the host application. */
const HAS_OUR_API: Record<keyof NativeLibraries, (library: object) => boolean> = {
  'lz4-napi': (library) => 'decompressFrameSync' in library,
  // Reject the callback-based snappy versions before 7, which alone export `isValidCompressed`.
  snappy: (library) => !('isValidCompressed' in library),
};
