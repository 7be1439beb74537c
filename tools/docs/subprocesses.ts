/** Generators of the files that derive from the table of subprocesses. */

import { readFileSync } from 'node:fs';
import { type SubprocessDeclaration, subprocesses } from '../../src/lib/subprocess-table.ts';
import { generatedFrom } from './generated-from.ts';

const source = 'src/lib/subprocess-table.ts';
const declarations = Object.entries<SubprocessDeclaration>(subprocesses);

export function entryPointsModule(): string {
  return [
    '/**',
    ' * Loads the module of each subprocess. The bundler follows only literal paths, so `npm run docs` generates',
    ` * this file from ${source}.`,
    ' */',
    'export const entryPoints = {',
    ...declarations.map(
      ([name, { entry }]) => `  ${name}: () => import('${entry.replace('src', '.')}'),`,
    ),
    '};\n',
  ].join('\n');
}

/** Replaces the first table of the page, and keeps the rest. */
export function processesPage(): string {
  const table = [
    generatedFrom(source),
    '',
    '| Process | Argument | Source | Purpose | User | Lifetime |',
    '|---|---|---|---|---|---|',
    ...declarations.map(([name, declaration]) => {
      const { title, entry, purpose, lifetime } = declaration;
      return `| ${title} | \`${name}\` | \`${entry}\` | ${purpose} | ${userText(declaration)} | ${lifetime} |`;
    }),
  ];
  const page = readFileSync(new URL('../../docs/reference/processes.md', import.meta.url), 'utf8');
  return page.replace(/<!-- Generated.*?(?=\n\n## )/s, table.join('\n'));
}

function userText({ user, asRoot }: SubprocessDeclaration): string {
  if (user === 'root') return user;
  if (user === 'caller') return 'The caller';
  return asRoot === undefined ? `\`${user}\`` : `\`${user}\`; root while it ${asRoot}`;
}
