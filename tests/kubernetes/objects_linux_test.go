package kubernetes

// These are the fields of Kubernetes objects that the stand-in for the kubelet implements.

type metadata struct {
	Name, UID, DeletionTimestamp string
	Labels                       map[string]string
}

type pod struct {
	Metadata metadata
	Spec     struct {
		Hostname, Subdomain, RestartPolicy string
		TerminationGracePeriodSeconds      int
		SecurityContext                    struct{ RunAsUser, RunAsGroup, FSGroup int }
		InitContainers, Containers         []container
		Volumes                            []volume
	}
}

type container struct {
	Name string
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts                                []struct{ Name, MountPath string }
	StartupProbe, ReadinessProbe, LivenessProbe probe
	Lifecycle                                   struct {
		PreStop struct{ Sleep struct{ Seconds int } }
	}
}

type probe struct {
	HTTPGet                                         struct{ Path, Port, Scheme string }
	PeriodSeconds, TimeoutSeconds, FailureThreshold int
}

type volume struct {
	Name                  string
	ConfigMap             struct{ Name string }
	PersistentVolumeClaim struct{ ClaimName string }
	Secret                struct {
		SecretName string
		Items      []struct{ Key, Path string }
	}
}
