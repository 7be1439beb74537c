/** Works out which packages a failed command lacks, from its error and from the code that it runs. */

import type { TaskView } from '../../../core/tasks/api/tasks.ts';
import { splitPackageNames } from '../../../domain/tasks/packages.ts';
import { packageOfProgram, packageOfPythonModule, packageOfRLibrary } from './package-names.ts';

export type Spec = NonNullable<TaskView['spec']>;

/** A command line, or a local file that it runs. */
export interface Code {
  /** Empty for the command line. */
  readonly path: string;
  readonly text: string;
}

export interface Evidence {
  /** The command line comes first. */
  readonly code: readonly Code[];
  /** The end of the task's stderr. */
  readonly errorText: string;
  /** Whether the command's first program was not found. */
  readonly neverStarted: boolean;
  /** Returns the content of a file in the current directory, if it exists. */
  readFile(this: void, name: string): string | undefined;
}

export interface PackageAdvice {
  /** The values of `--packages`. Empty if no reviewed package is known to help. */
  readonly packages: readonly string[];
  /** The setup command that installs the project's other dependencies. */
  readonly setup?: string;
}

const all = (text: string, pattern: RegExp) =>
  [...text.matchAll(pattern)].flatMap(([, ...groups]) => groups.find(Boolean) ?? []);

/** The words in the position of a command in shell code. */
const commandWord =
  /(?:^|[;&|(`\n]|\b(?:then|do|else|exec|time|xargs|env|nice)\s)\s*(?:\w+=\S*\s+)*[@-]?([\w.+-]+)(?![\w.+=/-])/g;
/** The program that other languages pass to a function such as `subprocess.run` or `system`. */
const spawnedProgram =
  /\b(?:run|call|check_output|Popen|system2?|exec\w*|spawn\w*)\(\s*\[?\s*f?["']([\w.+-]+)/g;
const interpreterLine = /^#!\s*(?:\S*\/env\s+(?:-S\s+)?)([\w.+-]+)/g;
/** The messages of shells, env, make and Python for a program that does not exist. */
const programNotFound =
  /([\w.+-]+): (?:command )?not found|^make.*: ([\w.+-]+): No such file|env: .([\w.+-]+).: No such file|^FileNotFoundError: .*: '([\w+-]+)'$/gm;
const moduleNotFound = /^ModuleNotFoundError: No module named '(\w+)|: No module named (\w+)$/gm;
const libraryNotFound = /there is no package called .([\w.]*\w)/g;
const pythonImport =
  /(?:^|[;"'])\s*(?:from\s+(\w+)[\w.]*\s+import\b|import\s+([\w., ]+))|\s-m\s+(\w+)/gm;
const rLibrary = /\b(?:library|require)\(\s*["']?([\w.]+)|\b([A-Za-z][\w.]*)::/g;

const isShell = ({ path, text }: Code) =>
  /^$|\.(ba)?sh$|Makefile$/.test(path) || /^#!.*sh\b/.test(text);

/** Returns the names of the modules that Python code imports. */
export function importsOf(text: string): readonly string[] {
  return all(text, pythonImport).flatMap((list) => all(list, /(?:^|,)\s*(\w+)/g));
}

function programsOf(code: Code): readonly string[] {
  const { path, text } = code;
  const compilers = path.endsWith('Makefile')
    ? all(text, /\b(gcc|cc|gfortran)\b|(g\+\+)|\$\((CC|CXX)\)/g)
    : [];
  return [
    ...all(text, interpreterLine),
    ...all(text, isShell(code) ? commandWord : spawnedProgram),
    ...compilers.map((name) => ({ CC: 'cc', CXX: 'c++' })[name] ?? name),
    ...(importsOf(text).includes('pytesseract') ? ['tesseract'] : []),
  ];
}

/**
 * Returns undefined unless a program or a library was missing. The advice also covers what the next tries
 * would reveal one at a time.
 */
export function missingPackages(spec: Spec, evidence: Evidence): PackageAdvice | undefined {
  const { code, errorText, neverStarted, readFile } = evidence;
  const programs = code.flatMap(programsOf);
  const absentPrograms = [
    ...all(errorText, programNotFound),
    ...(neverStarted ? programs.slice(0, 1) : []),
  ];
  const absentModules = all(errorText, moduleNotFound);
  const absentLibraries = all(errorText, libraryNotFound);
  const lacksNodeModule = /^Error.*: Cannot find (module|package) '[\w@]/m.test(errorText);
  const lookUp = (names: readonly string[], table: ReadonlyMap<string, string>) =>
    names.flatMap((name) => table.get(name.replace(/^python3\.\d+$/, 'python3')) ?? []);
  const absent = [
    ...lookUp(absentPrograms, packageOfProgram),
    ...lookUp(absentModules, packageOfPythonModule),
    ...lookUp(absentLibraries, packageOfRLibrary),
  ];
  const isUnknown = absentPrograms.length + absentModules.length + absentLibraries.length > 0;
  if (absent.length === 0 && !isUnknown && !lacksNodeModule) return undefined;

  const tools = lookUp([...absentPrograms, ...programs], packageOfProgram);
  const usesPython =
    absentModules.length > 0 || tools.some((name) => /^(python|pytest|uv)$/.test(name));
  // A setup command installs the project's dependencies itself.
  const file =
    usesPython && !spec.packages?.files && !spec.setup ? projectFileOf(readFile) : undefined;
  const setup = tools.includes('nodejs') && !spec.setup ? npmCommandOf(readFile) : undefined;
  const helps =
    absent.length > 0 || (file && absentModules.length > 0) || (setup && lacksNodeModule);
  if (!helps) return isUnknown ? { packages: [] } : undefined;

  const imports = code.flatMap(({ text }) => importsOf(text));
  const isListed = (file ?? spec.packages?.files ?? spec.setup) !== undefined;
  const wanted = [
    ...(file ? [file, ...tools.filter((name) => name !== 'python')] : [...tools, ...absent]),
    ...(usesPython && !isListed ? lookUp(imports, packageOfPythonModule) : []),
    ...(tools.includes('r-base')
      ? lookUp(
          code.flatMap(({ text }) => all(text, rLibrary)),
          packageOfRLibrary,
        )
      : []),
  ];
  const given = splitPackageNames(spec.packages?.names).conda.map(
    (name) => name.split(/[ =<>!~]/)[0],
  );
  const packages = [...new Set(wanted)].filter((name) => !given.includes(name));
  return { packages, ...(setup && { setup }) };
}

function projectFileOf(readFile: Evidence['readFile']): string | undefined {
  const names = ['uv.lock', 'environment.yml', 'environment.yaml', 'requirements.txt'];
  const hasDependencies = /^dependencies\s*=\s*\[/m.test(readFile('pyproject.toml') ?? '');
  return (
    names.find((name) => readFile(name) !== undefined) ??
    (hasDependencies ? 'pyproject.toml' : undefined)
  );
}

function npmCommandOf(readFile: Evidence['readFile']): string | undefined {
  if (!/"(devD|d)ependencies"\s*:\s*\{\s*"/.test(readFile('package.json') ?? '')) return undefined;
  return readFile('package-lock.json') === undefined ? 'npm install' : 'npm ci';
}
