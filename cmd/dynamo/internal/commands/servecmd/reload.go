package servecmd

import (
	"log/slog"
	"maps"
	"os"
	"slices"

	"dynamo/node/assembly"
	"dynamo/node/config"
)

// reloadFile applies the cluster file to a running node and logs the outcome.
func reloadFile(n *assembly.Node, file string, log *slog.Logger) {
	variables := map[string]string{}
	cfg, err := config.Load(file, func(name string) (string, bool) {
		value, ok := os.LookupEnv(name)
		variables[name] = value
		return value, ok
	})
	if err == nil {
		err = n.Reload(cfg)
	}
	if err != nil {
		log.Error("failed to reload the cluster file: keeping the previous settings", "err", err)
		return
	}
	if len(variables) == 0 {
		return
	}
	values := slices.Collect(maps.Values(variables))
	var tokens []string
	for _, t := range cfg.Tokens {
		if t.File == "" && slices.ContainsFunc(t.Values(), func(v string) bool { return slices.Contains(values, v) }) {
			tokens = append(tokens, t.Name)
		}
	}
	log.Warn("values from the environment cannot change without a restart; token_file and secret_file can",
		"variables", slices.Sorted(maps.Keys(variables)), "tokens", tokens)
}
