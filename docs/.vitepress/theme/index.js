/** The site's theme: the default theme with system fonts and Muster's colours. */
import './styles.css';

// oxlint-disable-next-line import/no-default-export -- VitePress requires it
export { default } from 'vitepress/theme-without-fonts';
