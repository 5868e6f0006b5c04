/** Which packages a change of `package-lock.json` has updated, and which code imports them. */

export const LOCK_FILE = 'package-lock.json';
const FOLDER = 'node_modules/';
const IMPORTED_PACKAGE = /(?<=\b(?:from|import|require)[ (]+['"])(?:@[\w.-]+\/)?[\w.-]+/g;

interface Entry {
  readonly version?: string;
  readonly integrity?: string;
  readonly dependencies?: object;
  readonly optionalDependencies?: object;
}

/** The names of the packages that differ between two texts of the lock file, and of all that depend on them. */
export function updatedPackages(textBefore: string, textAfter: string): Set<string> {
  const [before, after] = [installed(textBefore), installed(textAfter)];
  const versionOf = (entry?: Entry): string => `${entry?.version} ${entry?.integrity}`;
  const paths = [...before.keys(), ...after.keys()];
  const updated = new Set(
    paths.filter((path) => versionOf(before.get(path)) !== versionOf(after.get(path))).map(nameOf),
  );
  // The loop also visits what it adds.
  for (const name of updated)
    for (const [path, entry] of after)
      if (Object.hasOwn({ ...entry.dependencies, ...entry.optionalDependencies }, name))
        updated.add(nameOf(path));
  return updated;
}

export const importedPackages = (code: string): string[] => code.match(IMPORTED_PACKAGE) ?? [];

/** The entries by path, without those of the workspace's own folders. */
function installed(text: string): Map<string, Entry> {
  const { packages = {} }: { packages?: Record<string, Entry> } = JSON.parse(text);
  return new Map(Object.entries(packages).filter(([path]) => path.includes(FOLDER)));
}

const nameOf = (path: string): string => path.slice(path.lastIndexOf(FOLDER) + FOLDER.length);
