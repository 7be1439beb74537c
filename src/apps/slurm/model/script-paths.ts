/**
 * Finds the paths that a job's script and arguments spell out. A shell continues after a command has failed,
 * so a job that lacks one of them would complete with the wrong software, without data or without results.
 */
import type { Options } from './options.ts';

export const isShellScript = (script: string) => /^[^\n]*[/ ](ba|da|z|k)?sh(\s|$)/.test(script);

/** Returns the lines of a shell script without comments. Of another script, it returns the interpreter. */
export function commandsOf(script: string): string {
  const [first = ''] = script.split('\n', 1);
  return (isShellScript(script) ? script : first).slice(2).replace(/(^|[ \t])#.*/gm, '');
}

/**
 * Returns the words that could be paths, each up to the first part that only the running job knows.
 * @param script The commands that may assign variables.
 */
export function pathsIn(commands: string, env: Options, script = commands): readonly string[] {
  const assigned = new Set(script.match(/\b\w+(?==| in )/g));
  const valueOf = (name: string) =>
    assigned.has(name) || !/^[^\s:]+$/.test(env[name] ?? '') ? '$' : (env[name] ?? '');
  const words = commands
    .replace(/\b(awk|sed|grep)( +-\S+)* +('[^']*'|"[^"]*")/g, '')
    .replace(/\becho [^\n;&|>(`]*(?=$|[;&])/gm, '')
    // A NUL stands for a space that belongs to a path.
    .replace(/(?<=^|[\s=])(["'])[/$][^"'\n]*\1/g, (text) => text.replaceAll(' ', '\0'))
    .replaceAll('\\ ', '\0')
    .replace(/(?<=PATH=)\S+/g, (list) => list.replace(/:(?!\/\/)/g, ' '))
    .replace(/(?<=^|[\s=>])~(?=[/\s;]|$)/g, () => valueOf('HOME'))
    .replace(/\$\w+|\$\{\w+\}/g, (text) => valueOf(text.replace(/\W/g, '')))
    .replace(/["']/g, '')
    .split(/[\s=;&|<>(]+/)
    .map((word) => word.replace(/[):,`].*/, '').replace(/(?<=^|\/)[^/]*[$*?[{\\].*/, ''));
  return [...new Set(words)].filter(Boolean).map((word) => word.replaceAll('\0', ' '));
}

/** Returns the absolute paths in a source file, each up to its first wildcard or placeholder. */
export function literalPathsIn(source: string): readonly string[] {
  return [...new Set(source.match(/(?<=["'\s=])(\/[\w.+@-]+(?![\w.+@*?{%$[-]))+/g))];
}

/** Words after which a shell expects a command. */
const commandPrefix = /^(\w+=.*|if|then|elif|else|while|until|do|[!{])$/;
/** Programs that run one of their arguments. */
const launcher =
  /(^|\/)(srun|mpirun|mpiexec|exec|env|time|timeout|nice|nohup|stdbuf|xargs|flock|(ba|da|z|k)?sh)$/;

/**
 * Returns, for each command, the words that could name its program: the first word, or the arguments of a
 * launcher such as `srun`. It ends where the script changes PATH.
 */
export function programsIn(commands: string): readonly (readonly string[])[] {
  const [known = ''] = commands.split(/\bPATH=|\bactivate\b|\bmodule (?:load|add)\b/, 1);
  const lines = known
    .replaceAll('\\\n', ' ')
    .replace(/<<-? *["']?(\w+).*\n[^]*?^\s*\1$/gm, '')
    .replace(/(sh +-\w*c +)?("[^"]*"|'[^']*')/g, (text, shell?: string) =>
      shell || text.includes('$(') ? text.replace(/["']/g, '') : '_',
    )
    .split(/[\n;&|(`]/);
  return [...new Set(lines)].flatMap((line) => {
    const [first, ...others] = line.split(/[\s)]+/).filter((it) => it && !commandPrefix.test(it));
    if (first === undefined) return [];
    const words = launcher.test(first) ? others.filter((word) => !launcher.test(word)) : [first];
    // The words after a path are the arguments of that program.
    const end = words.findIndex((word) => /^[^-]*[/$]|\.sh$/.test(word));
    const names = words.slice(0, end < 0 ? undefined : end).filter((word) => /^\w/.test(word));
    return names.length > 0 ? [names] : [];
  });
}

/** Whether relative paths refer to the job's working directory. */
export const staysInDirectory = (commands: string) =>
  !/\b(cd|pushd) (?!"?\$\{?SLURM_SUBMIT_DIR\}?"?$)/m.test(commands);

/** Returns the path that each `flock` command locks, or null if only the running job knows it. */
export function lockPathsIn(commands: string, env: Options): readonly (string | null)[] {
  const calls = commands
    .replace(/\becho [^\n;&|>(`]*/g, '')
    .matchAll(
      /(?<![\w.-])flock(?: +(?:-\w*[wE] +\S+|--(?:timeout|wait) +\S+|-\S+))* +([^\s;&|)]+)/g,
    );
  return [...calls].map(([, operand = '']) => {
    const file = /^\d+$/.test(operand)
      ? new RegExp(`\\b${operand}[<>]+ *([^\\s;&|)]+)`).exec(commands)?.[1]
      : operand;
    const [path] = pathsIn(file ?? '', env, commands);
    return path !== undefined && (path.startsWith('/') || staysInDirectory(commands)) ? path : null;
  });
}
