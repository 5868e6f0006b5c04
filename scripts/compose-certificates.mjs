/**
 * Creates the certificates of the profile `secure` in docker-compose.yml. The image has a bundle of it:
 *
 *   node /opt/relevo/compose-certificates.cjs FOLDER HOST...
 *
 * The CA stays. The brokers' certificate is new at each start, so it does not expire and has all hosts.
 */
import { existsSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { createCertificate } from '@relevo/runtime/certificate-authority';

const [folder, ...hosts] = process.argv.slice(2);
if (hosts.length === 0) {
  console.error('usage: node compose-certificates.cjs FOLDER HOST...');
  process.exit(2);
}

async function main() {
  process.chdir(folder);
  if (!existsSync('ca.pem')) {
    const { cert, key } = await createCertificate({ subject: 'CN=Relevo compose CA' });
    write('ca.key', key);
    write('ca.pem', cert);
  }
  const authority = { cert: readFileSync('ca.pem', 'utf8'), key: readFileSync('ca.key', 'utf8') };
  const { cert, key } = await createCertificate({ subject: 'CN=broker', hosts }, authority);
  write('broker.pem', cert + key);
}

function write(file, content) {
  writeFileSync(`${file}.new`, content, { mode: 0o600 });
  renameSync(`${file}.new`, file);
}

void main();
