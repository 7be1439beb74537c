/** Decides which entries of /opt tasks can see, and explains how to show the others. */

/**
 * The toolchains in /opt that every sandbox sees. The rest of /opt often holds applications with their
 * passwords, so the machine's owner has to list it.
 */
const toolchainInOpt =
  /^(rocm|amdgpu|cuda|nvidia|intel|hpcx|(ana|mini)?conda|miniforge|mambaforge|jupyter|llama|rh|hostedtoolcache|java|jdk|yarn)([-_]?v?\d[\d.]*)?$/;

/** Returns the paths of the entries of /opt that a sandbox sees. */
export function visibleInOpt(
  names: readonly string[],
  listed: readonly string[],
): readonly string[] {
  const isVisible = (name: string) =>
    toolchainInOpt.test(name) || listed.includes(name) || listed.includes(`/opt/${name}`);
  return names.filter(isVisible).map((name) => `/opt/${name}`);
}

/** Returns the names of the entries of /opt that are on a search path, but that tasks cannot see. */
export function hiddenOnPath(path: string, listed: readonly string[]): readonly string[] {
  const names = path.split(':').flatMap((entry) => /^\/opt\/([^/]+)/.exec(entry)?.[1] ?? []);
  return [...new Set(names)].filter((name) => visibleInOpt([name], listed).length === 0);
}

export function optRemedy(names: readonly string[]): string {
  const list = names.map((name) => JSON.stringify(name)).join(', ');
  return `add ${list} to worker.opt_directories in the node's muster.toml, and run there: muster system restart`;
}
