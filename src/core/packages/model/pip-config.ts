/** Reads pip's configuration, which has the syntax of Python's configparser. Tests compare it with pip. */

/** Whether pip takes this value of a switch for true. */
export const isEnabled = (value = '') => /^(y|yes|t|true|on|1)$/i.test(value.trim());

/**
 * Returns a function that looks up an option of `pip install`, such as `index-url`.
 * @param texts The content of the files, in ascending precedence.
 */
export function pipOptions(
  texts: readonly string[],
  env: Readonly<Record<string, string | undefined>> = {},
): (name: string) => string | undefined {
  const values = new Map(texts.flatMap((text) => [...parseIni(text)]));
  return (name) =>
    [
      env[`PIP_${name.toUpperCase().replaceAll('-', '_')}`],
      values.get(`install.${name}`),
      values.get(`global.${name}`),
    ]
      .map((value) => value?.trim().replace(/^(["'])(.*)\1$/s, '$2'))
      .find(Boolean);
}

/** Returns the values by `SECTION.KEY`. */
function parseIni(text: string): ReadonlyMap<string, string> {
  const values = new Map<string, string>();
  let section = '';
  let last = { key: '', indent: Number.POSITIVE_INFINITY };
  for (const line of text.split('\n')) {
    const indent = line.search(/\S/);
    if (indent < 0 || /^\s*[#;]/.test(line)) continue;
    const heading = /^\[(.+)\]/.exec(line.trim())?.[1];
    // A value continues on the lines that are indented more than its key.
    if (indent > last.indent) values.set(last.key, `${values.get(last.key)}\n${line}`);
    else if (heading === undefined) {
      const [name = '', value = ''] = line.split(/[=:](.*)/s);
      const option = name.trim().toLowerCase().replaceAll('_', '-').replace(/^--/, '');
      last = { key: `${section}.${option}`, indent };
      values.set(last.key, value);
    } else {
      section = heading;
      last = { key: '', indent: Number.POSITIVE_INFINITY };
    }
  }
  return values;
}
