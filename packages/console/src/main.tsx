import { render } from 'preact';
import { App } from './app.tsx';
import { startRouter } from './lib/router.ts';
import { startTheme } from './lib/theme.ts';
import { revealHiddenCharacters } from './lib/visible.ts';

revealHiddenCharacters();
startTheme();
startRouter();
render(<App />, document.body.appendChild(document.createElement('div')));
