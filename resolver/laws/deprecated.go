package laws

// CanOccur is the advice that earlier releases showed with a [Report.Question].
//
// Deprecated: Use [QuestionAdvice], which also names the command's flag.
const CanOccur = "Can siblings like these occur? If so, mend the module; if not, repeat with check=samples"
