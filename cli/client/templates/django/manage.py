"""Runs Django's commands with the settings of this project."""

import os

from django.core import management

if __name__ == "__main__":
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "project.settings")
    management.execute_from_command_line()
