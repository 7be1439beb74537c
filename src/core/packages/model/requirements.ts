/** The syntax of pip's requirements files. */

/** A line that may refer to a path or a URL. Its parts concatenate to the line. */
export interface Reference {
  /** The option, or the package's name and `@`. */
  readonly head: string;
  readonly option: string;
  /** Without quotes. */
  readonly target: string;
  /** Extras, markers and further options. */
  readonly tail: string;
}

const reference =
  /^(?<head>(?<option>-[rcefi]|--[a-z-]+)[\s=]*|[\w.-]+\s*(?:\[[^\]]*\]\s*)?@\s*|)(?<path>"[^"]+"|'[^']+'|[^\s;[]+)(?<tail>.*)$/;

/** `pip freeze` lists Muster's Python client, which no index has. Workers receive it as source. */
export const musterClient = /(^|[/=])muster[-_]client(?![\w.-])|(^|\/)muster_client-[^/]*\.whl/i;
export const archiveName = /\.(whl|tar\.gz|zip)$/;
export const includeOption = /^(-[rc]|--requirement|--constraint)$/;

/** Normalises the name of a package, as in PEP 503. */
export const normalised = (name: string) => name.toLowerCase().replace(/[-_.]+/g, '-');

/** Returns the lines that have content, joined at backslashes and without comments. Lines end with LF. */
export function requirementLines(text: string): readonly string[] {
  return text
    .split('\n')
    .map((line) => (line.trimStart().startsWith('#') ? '' : line))
    .join('\n')
    .replaceAll('\\\n', '')
    .split('\n')
    .map((line) => line.replace(/(^|\s)#.*/s, '').trim())
    .filter((line) => line !== '');
}

export function referenceOf(line: string): Reference {
  const { head = '', option = '', path = '', tail = '' } = reference.exec(line)?.groups ?? {};
  return { head, option, target: path.replace(/^["']|["']$/g, ''), tail };
}

/** The indexes that requirements files name. */
export interface OwnIndexes {
  readonly main: string | undefined;
  readonly extra: readonly string[];
  readonly isOffline: boolean;
}

export function ownIndexesOf(lines: readonly string[]): OwnIndexes {
  const options = lines.filter((line) => line.startsWith('-')).join(' ');
  const valuesOf = (pattern: RegExp) => [...options.matchAll(pattern)].map(([, url = '']) => url);
  return {
    main: valuesOf(/(?:^|\s)(?:-i|--index-url)[\s=]*["']?([^\s"']+)/g).at(-1),
    extra: valuesOf(/(?:^|\s)--extra-index-url[\s=]+["']?([^\s"']+)/g),
    isOffline: /(^|\s)--no-index(\s|$)/.test(options),
  };
}
