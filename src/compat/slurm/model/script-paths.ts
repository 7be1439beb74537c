/**
 * Finds the paths that a job's script and arguments spell out. A shell continues after a command has failed,
 * so a job that lacks one of them would complete with the wrong software, without data or without results.
 */
import type { Options } from './options.ts';

/** Returns the lines of a shell script without comments. Of another script, it returns the interpreter. */
export function commandsOf(script: string): string {
  const [first = ''] = script.split('\n', 1);
  const isShell = /[/ ](ba|da|z|k)?sh(\s|$)/.test(first);
  return (isShell ? script : first).slice(2).replace(/(^|[ \t])#.*/gm, '');
}

/** Returns the words that could be paths, each up to the first part that only the running job knows. */
export function pathsIn(commands: string, env: Options): readonly string[] {
  const assigned = new Set(commands.match(/\b\w+(?==| in )/g));
  const valueOf = (name: string) =>
    assigned.has(name) || !/^[^\s:]+$/.test(env[name] ?? '') ? '$' : (env[name] ?? '');
  const words = commands
    .replace(/\b(awk|sed|grep)( +-\S+)* +('[^']*'|"[^"]*")/g, '')
    .replace(/\becho [^\n;&|>(`]*(?=$|[;&])/gm, '')
    // A NUL stands for a space that belongs to a path.
    .replace(/(?<=^|[\s=])(["'])[/$][^"'\n]*\1/g, (text) => text.replaceAll(' ', '\0'))
    .replaceAll('\\ ', '\0')
    .replace(/(?<=^|[\s=>])~(?=[/\s;]|$)/g, () => valueOf('HOME'))
    .replace(/\$\w+|\$\{\w+\}/g, (text) => valueOf(text.replace(/\W/g, '')))
    .replace(/["']/g, '')
    .split(/[\s=;&|<>(]+/)
    .map((word) => word.replace(/[):,`].*/, '').replace(/(?<=^|\/)[^/]*[$*?[{\\].*/, ''));
  return [...new Set(words)].filter(Boolean).map((word) => word.replaceAll('\0', ' '));
}
