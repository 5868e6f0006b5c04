/** The built web console, as a part of the npm packages and of the image. */
import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { BUILD_TOOLS } from './licences.mjs';

const CONSOLE = join(import.meta.dirname, '..', 'packages', 'console');
const { dependencies } = JSON.parse(readFileSync(join(CONSOLE, 'package.json'), 'utf8'));

/** The folders of its own libraries. Those of the workspace's packages are in the broker too. */
export const CONSOLE_LIBRARIES = Object.keys(dependencies)
  .filter((name) => !name.startsWith('@relevo/') && !BUILD_TOOLS.includes(name))
  .map((name) => `node_modules/${name}`);

/** Copies it to where `readConsoleFiles` of a bundle in `folder` looks. */
export const copyConsole = (folder) =>
  cpSync(join(CONSOLE, 'dist', 'site'), join(folder, 'console'), { recursive: true });
