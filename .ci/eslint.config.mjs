// ESLint's recommended rules. The web page's scripts run in a browser, all others in Node.js.

import js from '@eslint/js';
import globals from 'globals';

const page = ['src/service/web/**'];

export default [
  js.configs.recommended,
  { files: page.map((folder) => `${folder}/*.js`), languageOptions: { globals: globals.browser } },
  { ignores: page, languageOptions: { globals: globals.node } },
];
