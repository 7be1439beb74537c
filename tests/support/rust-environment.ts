/** Cargo settings for tests that build the Rust client. */
import { join } from 'node:path';

/** Shares one target directory between tests, so that the client is compiled only once. */
export const rustEnvironment = {
  CARGO_TARGET_DIR: join(import.meta.dirname, '../../node_modules/.cache/rust'),
  // Debug info and incremental state are not needed, and slow down the first build.
  CARGO_PROFILE_DEV_DEBUG: '0',
  CARGO_INCREMENTAL: '0',
};
