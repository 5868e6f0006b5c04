/** TLS connections to a store. AWS_CA_BUNDLE is often set for other programs, so it only adds to the trusted authorities. */
import { readFileSync } from 'node:fs';
import type { AgentOptions } from 'node:https';
import { createSecureContext, rootCertificates } from 'node:tls';
import { errorMessageOf } from '@relevo/base/errors';
import { ProxyAgent } from '../proxy-agent.ts';
import { pemText } from '../tls-files.ts';

export class ObjectStoreHttpsAgent extends ProxyAgent {
  constructor(options: AgentOptions) {
    super(options);
    if (!process.env['AWS_CA_BUNDLE']) return;
    const added = ['AWS_CA_BUNDLE', 'NODE_EXTRA_CA_CERTS'].flatMap((name) => this.#readPem(name));
    this.options.secureContext = createSecureContext({ ca: [...rootCertificates, ...added] });
  }

  #readPem(variable: string): string[] {
    const file = process.env[variable];
    try {
      return file ? [pemText(readFileSync(file))] : [];
    } catch (error) {
      this.problems.set(variable, `cannot be read (${errorMessageOf(error)})`);
      return [];
    }
  }
}
