/**
 * Decides which Python indexes an installation uses, and in which order. uv takes a package from the first
 * index that has its name, so an earlier index protects its packages from the later ones.
 *
 * | Order | Indexes |
 * |---|---|
 * | 1 | `UV_INDEX` |
 * | 2 | `--index-url` and `--extra-index-url` of the requirements files |
 * | 3 | `UV_EXTRA_INDEX_URL` |
 * | 4 | `PIP_EXTRA_INDEX_URL` and the task's default index, unless the files have `--index-url` |
 * | 5 | The node's index, unless the files or the task have a default index |
 * | 6 | PyPI, wherever it is named |
 *
 * pip instead takes the best version of all indexes. So if one of pip's extra indexes is involved, install.sh
 * compares both rules, and stops if they disagree. Within rows 2 and 4, any index could be the private one,
 * so it also compares the opposite order.
 */

import { withoutFinalSlash, withoutLogin } from './conda-settings.ts';
import { isEnabled } from './pip-config.ts';
import type { OwnIndexes } from './requirements.ts';

type Variables = Readonly<Record<string, string | undefined>>;

const pypi = 'https://pypi.org/simple';
const isPypi = (url: string) => /\/\/(test\.)?pypi\.(python\.)?org\//.test(url);
/** Raspberry Pi OS configures this rebuild of PyPI. Its wheels have 32 bits, which no node has. */
const isPiwheels = (url: string) => /[/.]piwheels(\.org)?(\/|$)/.test(url);

export const wordsOf = (text = '') => text.split(/\s+/).filter((word) => word !== '');
/** uv lets a name precede the URL of an index: `NAME=URL`. */
export const withoutName = (index: string) => index.replace(/^[\w.-]+=/, '');
const addressOf = (index: string) => withoutFinalSlash(withoutLogin(withoutName(index)));

/**
 * Returns the variables that replace the task's for install.sh. They can contain logins.
 * @param env The task's variables and secrets.
 */
export function indexVariables(
  own: OwnIndexes,
  env: Variables,
  nodeIndex: string | undefined,
): Record<string, string> {
  const expanded = (url: string) =>
    url.replace(/\$\{([A-Z0-9_]+)\}/g, (word, name: string) => env[name] ?? word);
  const ownMain = wordsOf(own.main).map(expanded);
  const ownExtra = own.extra.map(expanded).filter((url) => !isPiwheels(url));
  const main = wordsOf(env['UV_DEFAULT_INDEX'] || env['UV_INDEX_URL'] || env['PIP_INDEX_URL']);
  const extra = wordsOf(env['PIP_EXTRA_INDEX_URL']).filter((url) => !isPiwheels(url));
  const hasOwnMain = ownMain.length > 0;
  const first = wordsOf(env['UV_INDEX']);
  const later = wordsOf(env['UV_EXTRA_INDEX_URL']);
  const rows = [
    ...first.map((url) => [url]),
    [...ownMain, ...ownExtra],
    ...later.filter((url) => !isPiwheels(url)).map((url) => [url]),
    hasOwnMain ? [] : [...extra, ...main],
    hasOwnMain || main.length > 0 ? [] : [nodeIndex ?? pypi],
  ];
  // A secret can supply the login or the name of an index that a file names without them.
  const spellings = [...first, ...later, ...main, ...extra, ...ownMain, ...ownExtra];
  const longest = new Map(
    spellings.toSorted((a, b) => a.length - b.length).map((url) => [addressOf(url), url]),
  );
  const ordered = (all: readonly string[]) =>
    [...new Set(all.map((url) => longest.get(addressOf(url)) ?? url))].toSorted(
      (a, b) => Number(isPypi(a)) - Number(isPypi(b)),
    );
  const order = ordered(rows.flat());
  const opposite = ordered(rows.flatMap((row) => row.toReversed())).join(' ');
  const isOffline = own.isOffline || isEnabled(env['PIP_NO_INDEX']);
  const hasPipExtra = ownExtra.length + (hasOwnMain ? 0 : extra.length) > 0;
  const compares = hasPipExtra && order.length > 1 && !isOffline && !env['UV_INDEX_STRATEGY'];
  return {
    // With every index in this list, uv's own placement of those in the files has no effect.
    UV_INDEX: order.length > 1 || own.extra.length > 0 ? order.join(' ') : '',
    UV_DEFAULT_INDEX: order.at(-1) ?? pypi,
    UV_EXTRA_INDEX_URL: '',
    UV_INDEX_URL: '',
    PIP_NO_INDEX: isOffline ? '1' : '',
    INDEXES_ARE_COMPARED: compares ? '1' : '',
    OPPOSITE_INDEX_ORDER: compares && opposite !== order.join(' ') ? opposite : '',
  };
}
