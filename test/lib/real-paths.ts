/**
 * After a `stat` of a socket or pipe, Node.js stops resolving symbolic links until the next `stat`. A test file that is
 * loaded then would get a second copy of the packages, through node_modules, and `instanceof` would fail. The test before
 * it in the same worker may have removed the lock socket of a data directory, so each file begins with another `stat`.
 */
import { statSync } from 'node:fs';

statSync(import.meta.dirname);
