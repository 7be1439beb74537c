/** Decides where the files of a GPU driver appear in an image, and how programs find them there. */

import { imageShareVariables } from '../../domain/tasks/gpu-variables.ts';

/** Every runtime can create mount points below /run, even in a read-only image. */
export const gpuDirectory = '/run/muster-gpu';

export interface GpuBind {
  /** A host path without symbolic links. */
  readonly source: string;
  readonly target: string;
}

/** The variables that make the OpenCL, Vulkan and EGL loaders read a file, by its usual directory. */
const loaders = [
  { directory: 'OpenCL/vendors', variable: 'OCL_ICD_VENDORS' },
  { directory: 'vulkan/icd.d', variable: 'VK_ICD_FILENAMES' },
  { directory: 'glvnd/egl_vendor.d', variable: '__EGL_VENDOR_LIBRARY_FILENAMES' },
];
export const loaderDirectories = loaders.map(({ directory }) => directory);

export const isLibrary = (path: string) => /\.so(\.[\d.]+)?$/.test(path);
export const loaderDirectoryOf = (path: string) =>
  loaderDirectories.find((directory) => path.includes(`/${directory}/`));

/** Removes the directory from the library in a loader file, so that the dynamic linker searches for it. */
export function withoutLibraryDirectory(loaderText: string): string {
  return loaderText.replace(/(^|"library_path"\s*:\s*")[^"\n]*\//, '$1');
}

/** Adds the mounts in `gpuDirectory`. The usual paths remain for programs that reset their environment. */
export function imageBinds(files: readonly GpuBind[]): GpuBind[] {
  const binds = files.flatMap(({ source, target }) => {
    const below = (directory: string) => ({
      source,
      target: `${gpuDirectory}/${directory}${target.slice(target.lastIndexOf('/'))}`,
    });
    const loader = loaderDirectoryOf(target);
    if (loader !== undefined) return [below(loader)];
    if (isLibrary(target)) return [below('lib'), { source, target }];
    return /\/(bin\/[^/]+|nvidia-smi)$/.test(target) ? [below('bin')] : [{ source, target }];
  });
  return [...new Map(binds.map((bind) => [bind.target, bind])).values()];
}

/** Returns the variables to add to `env`, the environment of the image and the task. */
export function gpuVariables(
  binds: readonly GpuBind[] | undefined,
  env: Readonly<Record<string, string>>,
): Record<string, string> {
  const filesIn = (directory: string) =>
    (binds ?? [])
      .map(({ target }) => target)
      .filter((it) => it.startsWith(`${gpuDirectory}/${directory}/`));
  const variables: Record<string, string> = { ...imageShareVariables(env) };
  const { PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', LD_LIBRARY_PATH } =
    env;
  if (filesIn('bin').length > 0) variables['PATH'] = `${PATH}:${gpuDirectory}/bin`;
  if (filesIn('lib').length > 0)
    variables['LD_LIBRARY_PATH'] = [LD_LIBRARY_PATH, `${gpuDirectory}/lib`]
      .filter(Boolean)
      .join(':');
  for (const { directory, variable } of loaders) {
    const files = filesIn(directory);
    if (files.length > 0 && env[variable] === undefined)
      variables[variable] = variable.endsWith('FILENAMES')
        ? files.join(':')
        : `${gpuDirectory}/${directory}/`;
  }
  return variables;
}
