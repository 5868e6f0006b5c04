/** Packages that the bundle of scripts/bundle.mjs needs next to it. */

/** Packages with native code. They cannot be bundled, and are loaded by name if they are there. */
export const NATIVE = ['lz4-napi', 'snappy'];

/** Packages that read .proto files from their own directory. */
const WITH_PROTO_FILES = ['@grpc/reflection', 'grpc-health-check'];

/** The one of these that contains the file at `path`: its folder and its name. */
export function libraryWithProtoFiles(path) {
  const library = new RegExp(`^.*/node_modules/(${WITH_PROTO_FILES.join('|')})(?=/)`);
  const [home, name] = library.exec(path.replaceAll('\\', '/')) ?? [];
  return home === undefined ? undefined : { home, name };
}

/** Runs users' TypeScript. It loads its compiler from its own directory. */
export const LOADER = 'jiti';

export const OUTSIDE_THE_PACK = [...NATIVE, LOADER, ...WITH_PROTO_FILES, '@grpc/proto-loader'];

/** Loaded by name on demand, for readable output. The bundler does not see these imports. */
export const LOADED_WHEN_WANTED = ['pino-pretty'];
