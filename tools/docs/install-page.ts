/** Generates the table of ports at the end of docs/getting-started/install.md. The rest is hand-written. */
import { readFileSync } from 'node:fs';
import { loadConfig } from '../../src/platform/config/model/config.ts';
import { portTable } from '../../src/platform/config/model/inbound-ports.ts';
import { generatedFrom } from './generated-from.ts';

const marker = generatedFrom('src/platform/config/model/inbound-ports.ts');

export function installPage(): string {
  const page = readFileSync(
    new URL('../../docs/getting-started/install.md', import.meta.url),
    'utf8',
  );
  const rows = portTable(loadConfig({ flags: {}, env: {}, file: null })).map(
    ({ ports, purpose, clients }) => `| ${ports.join(', ')} | ${purpose} | ${clients} |\n`,
  );
  return `${page.split(marker)[0]}${marker}\n\n| Port | Purpose | Open it to |\n|---|---|---|\n${rows.join('')}`;
}
