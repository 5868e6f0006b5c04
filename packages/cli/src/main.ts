/** The CLI's entry point when it runs unbundled. bin/launch.cjs prefers the bundled build, which starts faster. */
import { main } from './process.ts';

await main();
