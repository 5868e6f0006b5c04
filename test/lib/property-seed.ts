/** In CI, properties get the same inputs in every run, so only a change can make them fail. Other runs try new inputs. */
import fc from 'fast-check';

if (process.env['CI'] === 'true') fc.configureGlobal({ seed: 1 });
