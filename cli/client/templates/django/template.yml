questions:
  - {name: title, prompt: The title of the site, default: "{{pm:name}}"}
