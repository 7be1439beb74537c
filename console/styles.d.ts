/** Declares style sheets as side-effect imports. Vite bundles them into CSS files. */
declare module '*.css';
