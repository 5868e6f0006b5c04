/** What all bundles of the project have in common, as options of esbuild. */
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Microsoft's libraries are a bundle of their own beside each bundle with a broker, so only users of Azure read them. */
export const AZURE_BUNDLE = {
  entry: '@relevo/runtime/stores/azure-library',
  file: 'azure-library.cjs',
  /** These are devDependencies, because they would nearly double the files that `npm start` installs. */
  libraries: ['node_modules/@azure/identity', 'node_modules/@azure/storage-blob'],
};

const AZURE_APART = {
  name: 'azure-apart',
  setup(build) {
    build.onResolve({ filter: /^\.\/azure-library\.[jt]s$/ }, () => ({
      path: `./${AZURE_BUNDLE.file}`,
      external: true,
    }));
  },
};

/** The modules of libraries that read WebAssembly from their own directory: the file, and the code that reads it. */
const WASM_READERS = [
  {
    filter: /lz4_wasm_nodejs\.js$/,
    file: 'lz4_wasm_nodejs_bg.wasm',
    reading: /require\('path'\)\.join\(__dirname.*\s+const bytes = .*;/,
    prefix: 'undefined, bytes = ',
  },
];

/** Puts WebAssembly into the code, because users' bundlers copy no other files. */
export const WASM_INSIDE = {
  name: 'wasm-inside',
  setup({ onLoad }) {
    for (const { filter, file, reading, prefix = '' } of WASM_READERS) {
      onLoad({ filter }, ({ path }) => {
        const base64 = readFileSync(join(dirname(path), file), 'base64');
        const code = readFileSync(path, 'utf8');
        const contents = code.replace(reading, `${prefix}Buffer.from('${base64}', 'base64')`);
        if (contents === code) throw new Error(`${path} has changed: update WASM_READERS`);
        return { contents: unmapped(contents) };
      });
    }
  },
};

/** esbuild leaves a module out of the source map if the module's own map is empty. */
export const unmapped = (code) =>
  `${code}\n//# sourceMappingURL=data:application/json;base64,${btoa('{"version":3,"sources":[""],"sourcesContent":[""],"mappings":"AAAA"}')}`;

export const BUNDLE_OPTIONS = {
  bundle: true,
  platform: 'node',
  format: 'cjs',
  target: 'node26',
  // import() does not work in a script loaded from a code cache (as in nodejs/node#43663), nor in
  // jest. So the packages outside the bundle are loaded with require(), which accepts ES modules.
  supported: { 'dynamic-import': false },
  define: {
    'import.meta.url': 'packUrl',
    // Or ws would look for its optional native packages.
    'process.env.WS_NO_BUFFER_UTIL': 'true',
    'process.env.WS_NO_UTF_8_VALIDATE': 'true',
  },
  // If a user bundles this into an ES module, there is neither `require` nor `__filename`.
  banner: {
    js:
      "const packUrl = (process.getBuiltinModule?.('node:url') ?? require('node:url'))" +
      ".pathToFileURL(typeof __filename === 'string' ? __filename : (process.argv[1] ?? '_')).href;",
  },
  // V8 keeps the text in memory, with two bytes per character if one comment has a character beyond
  // Latin-1. Names are kept for stack traces.
  minifyWhitespace: true,
  lineLimit: 200,
  plugins: [AZURE_APART, WASM_INSIDE],
  metafile: true,
  logLevel: 'warning',
};

/** A plugin for modules that a bundle mentions but never loads. Other bundlers would look for them. */
export const without = (isLeftOut) => ({
  name: 'left-out',
  setup({ onResolve, onLoad }) {
    onResolve({ filter: /^[^./]|^\.\/commands\// }, ({ path }) =>
      isLeftOut(path) ? { path, namespace: 'left-out' } : undefined,
    );
    onLoad({ filter: /./, namespace: 'left-out' }, ({ path }) => ({
      contents: `throw new Error(${JSON.stringify(`${path} is not part of this package`)});`,
    }));
  },
});

/**
 * The bundles of the command line, and what each leaves out. So a broker has no connectors in memory, a worker no broker, and
 * the commands that scripts call often start sooner. bin/launch.cjs chooses among them.
 */
export const COMMAND_BUNDLES = {
  relevo: (path) => path === '@relevo/connect',
  'relevo-connect': allBut('connect'),
  'relevo-client': allBut('topic|produce|consume|group|queue|transaction|schedule|health'),
};

function allBut(commands) {
  const others = new RegExp(`^\\./commands/(?!(${commands})\\.)|^@relevo/server/main$`);
  return (path) => others.test(path);
}
