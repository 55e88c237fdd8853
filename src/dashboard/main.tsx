import { render } from 'preact'
import { LiveFigures } from './live.tsx'
import { LoggedIn } from './login.tsx'
import { Shell } from './shell.tsx'
import { applyTheme } from './theme.tsx'

applyTheme()
render(
  <LoggedIn>
    <LiveFigures>
      <Shell />
    </LiveFigures>
  </LoggedIn>,
  document.getElementById('app')!,
)
