package procgroup

// CtrlC describes which processes a terminal's Ctrl-C has reached.
//
// A shell stops its script after Ctrl-C only if it has received SIGINT itself, and the command that
// it was waiting for has died of that signal. An exit code of 130 is not enough. A terminal signals
// only its foreground group, so the shell receives nothing while a [Group] has the terminal.
//
// The sender of a signal is unknown. Like a shell with job control, this package attributes SIGINT
// to the terminal if its receiver was in the foreground.
type CtrlC int

const (
	noCtrlC        CtrlC = iota
	ctrlCAtCommand       // only the command's group has received it
	ctrlCAtCaller        // this process's group, including a calling script, has received it
)
