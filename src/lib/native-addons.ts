/** Keeps the optional native add-ons of packages out of Muster. */

/**
 * A plugin for the runtime and the bundler. npm compiles the add-ons of ssh2 on machines that have a
 * compiler, but they use V8's interfaces, which Bun lacks. The package uses JavaScript if they fail to load.
 */
export const withoutNativeAddons: Bun.BundlerPlugin = {
  name: 'without-native-addons',
  setup(build) {
    build.onLoad({ filter: /\/(sshcrypto\.node|cpu-features\/lib\/index\.js)$/ }, () => ({
      contents: "throw new Error('native add-ons are disabled');",
      loader: 'js',
    }));
  },
};
