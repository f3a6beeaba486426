{{- if .Values.restore }}
{{- $name := include "ringfence.name" . }}
{{- $host := printf "%s-0.%s-members" $name $name -}}
# Lets the operator read the backups. It has the first member's image, settings and Secrets, so that
# the operator can check those before deleting the old volumes.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-backups
spec:
  terminationGracePeriodSeconds: 1
  restartPolicy: Never
  {{- include "ringfence.pod" . | nindent 2 }}
  containers:
    - name: ringfence
      {{- include "ringfence.image" . | nindent 6 }}
      command: ["/bin/sh", "-ec"]
      args:
        - |
          {{- with .Values.roles.adminSecret }}
          # A member starts without this Secret, but the restore's last upgrade needs it.
          [ -s /etc/ringfence/admin/password ] || { echo "The Secret {{ . }} has no password." && exit 1; }
          {{- end }}
          exec sleep infinity
      env:
        {{- include "ringfence.memberVariables" . | trim | nindent 8 }}
        - {name: RINGFENCE_NODE_ID, value: "1"}
        - {name: RINGFENCE_CLIENT_ADDRESS, value: "{{ $host }}.$(NAMESPACE).svc:7601"}
        - {name: RINGFENCE_PEER_ADDRESS, value: "{{ $host }}:7611"}
      resources: {{ include "ringfence.jobResources" . }}
      volumeMounts:
        {{- include "ringfence.memberMounts" . | trim | nindent 8 }}
        {{- if .Values.backup.claim }}
        - {name: backups, mountPath: /backups}
        {{- end }}
  volumes:
    {{- include "ringfence.memberVolumes" . | trim | nindent 4 }}
    {{- with .Values.backup.claim }}
    - {name: backups, persistentVolumeClaim: {claimName: {{ quote . }}}}
    {{- end }}
{{- end }}
